// Dialogs that change passwords.
import { lacewing, renewing, unwrap, v3, type Schemas } from '../api'
import { cluster } from '../cluster'
import { ask } from '../feedback'
import { plain } from '../format'
import { can, enter, login } from '../login'
import { fetchSettings } from '../settings/entries'
import { t } from '../texts'
import { checkSpaces } from './names'

/** Says what is wrong with a new password of an admin user. The APIs accept shorter ones, as EMQ does. */
export const checkAdminPassword = (password: string) => [...password].length < 8 && t.login.too_short

/** Changes the password of the user who is logged in. That revokes the user's tokens, so it logs in again. */
export function changeOwnPassword(text?: string) {
	const { username } = login.value!
	return ask({
		title: t.access.password_title(plain(username)),
		text,
		action: t.login.set,
		fields: {
			current: { label: t.login.current, type: 'secret', autocomplete: 'current-password', required: true, blame: new RegExp(t.common.errors['Password Error']!) },
			password: { label: t.login.fresh, type: 'secret', required: true, check: (value, { current }) => (value === current && t.login.same) || checkAdminPassword(value), blame: /password/i },
		},
		async run({ current, password }) {
			await renewing(async () => {
				await unwrap(v3.PUT('/change_pwd/{username}', { params: { path: { username } }, body: { old_pwd: current, new_pwd: password } }))
				enter(await unwrap(lacewing.POST('/login', { body: { username, password } })))
			})
			if (can('viewer')) cluster().setup.refresh()
			return t.access.password_set
		},
	})
}

/**
 * Asks for a new password before a node gets its first login, if the user has the default one and the configuration does not state it.
 * Resolves to whether the caller may go on.
 */
export async function replaceDefaultPassword() {
	const { default_password, node } = login.value!
	const isFirst = () => cluster().setup.data.value?.endpoints.every((e) => e.no_plugin)
	if (!default_password || !node || !isFirst()) return true
	const setting = (await fetchSettings(node)).find(({ key }) => key === 'dashboard.default_user.password')
	return setting?.origin !== 'default' || changeOwnPassword(t.login.before_logins)
}

/** Asks for the new password of another admin user. */
export const setPassword = (name: string, save: (password: string) => Promise<unknown>) =>
	ask({
		title: t.access.password_title(plain(name)),
		action: t.login.set,
		fields: { password: { label: t.login.fresh, type: 'secret', required: true, check: checkAdminPassword, blame: /password/i } },
		run: ({ password }) => save(password).then(() => t.access.password_set),
	})

/** Asks for the new password of a device user, and whether its clients are disconnected. */
export const setDevicePassword = (kind: Schemas['DeviceUserKind'], name: string) =>
	ask({
		title: t.access.password_title(plain(name)),
		action: t.login.set,
		fields: {
			password: { label: t.login.fresh, type: 'secret', required: true, blame: /password/i },
			disconnect: { label: t.devices.disconnect, hint: t.devices.disconnect_hint, type: 'flag', value: 'true' },
		},
		warn: async ({ password }) => checkSpaces(password),
		async run({ password, disconnect }) {
			await unwrap(lacewing.PUT('/device_users', { params: { query: { kind } }, body: { name, password, disconnect: disconnect === 'true' } }))
			return t.access.password_set
		},
	})
