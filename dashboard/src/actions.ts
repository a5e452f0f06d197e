// Actions on clients (kick, ban, end session), applied to a selection or to every match of a search.
import { checkMissingPrefix } from './access/names'
import { unwrap, lacewing, ApiError, type Schemas } from './api'
import { ask } from './feedback'
import { count, moment, plain } from './format'
import { to } from './route'
import { t } from './texts'

export type Action = Schemas['ClientAction']['action']
export type Found = Pick<Schemas['ClientAction'], 'client_ids' | 'q' | 'state' | 'node'>

/** Makes a search match anywhere in a name, unless it has a wildcard or names a field. The API matches prefixes. */
export const anywhere = (text: string) => (!text ? undefined : /\*|^(id:|user[:=]|address:)/.test(text) ? text : '*' + text)

/** Returns the search for a client ID such as user:7, which would otherwise name a field. It returns nothing for other texts. */
export const asClientID = (text: string) => (/^(user[:=]|address:)/.test(text) ? `id:${text}` : undefined)

/** Returns the address of the clients that have exactly this username. */
export const clientsOf = (username: string) => to('clients', '', { q: `user=${username}` })

const banLength = () => ({ label: t.actions.long, value: '600', choices: Object.fromEntries([600, 3600, 86400, 7 * 86400, 315360000].map((seconds, i) => [seconds, t.actions.lengths[i]!])) })

/** Asks for confirmation, runs the action and reports the result. */
export function act(action: Action, on: Found, expected: number) {
	const texts = t.actions[action]
	const one = on.client_ids?.length === 1 ? plain(on.client_ids[0]!) : ''
	return ask({
		title: one ? texts.one(one) : texts.all(count(expected)),
		text: texts.means,
		action: texts.verb,
		danger: true,
		fields: action === 'ban' ? { seconds: banLength() } : undefined,
		async run({ seconds }) {
			try {
				const { done, failed, left = 0 } = await unwrap(lacewing.POST('/clients/actions', { body: { ...on, action, expected, seconds: Number(seconds) || undefined } }))
				return t.actions.done(count(done), failed + left ? count(failed + left) : '')
			} catch (fault) {
				const { status, body } = fault as ApiError
				if (status !== 409) throw fault
				throw new Error(t.actions.other(count((body as Schemas['ClientActionRefused']).found)), { cause: fault })
			}
		},
	})
}

/** Adds the names of the nodes that have yet to apply a change to the message about it. */
export const withPending = (text: string, { pending_nodes }: { pending_nodes: string[] }) => (pending_nodes.length ? `${text} ${t.common.pending(pending_nodes.join(', '))}` : text)

type BanType = Schemas['NewBan']['type']
const endOf = (seconds: string) => (seconds === 'never' ? undefined : new Date(Date.now() + Number(seconds) * 1000))

/** Asks for a ban of a client ID, a username or an address. */
export const addBan = (type: BanType = 'client_id', value = '') =>
	ask({
		title: t.bans.add,
		action: t.actions.ban.verb,
		danger: true,
		fields: {
			type: { label: t.access.what, choices: t.access.kinds, value: type },
			value: { label: t.access.who, hint: t.bans.literal, value, required: true, mono: true, trims: true, blame: /address|value/i },
			seconds: { ...banLength(), choices: { ...banLength().choices, never: t.bans.permanent } },
			reason: { label: t.access.reason, placeholder: t.common.optional },
			disconnect: { label: t.bans.disconnect, type: 'flag', value: 'true' },
		},
		async warn({ type, value, seconds }) {
			const [old] = (await unwrap(lacewing.GET('/bans', { params: { query: { type: type as BanType, value } } }))).items
			const end = endOf(seconds)
			const isLonger = old && end && (!old.until || new Date(old.until) > end)
			if (isLonger) return t.bans.shortens(old.until ? moment(old.until) : t.access.never, plain(old.reason) || '–')
			return (type === 'username' || type === 'client_id') && checkMissingPrefix(type, value)
		},
		async run({ type, value, seconds, reason, disconnect }) {
			const body = { type: type as BanType, value, until: endOf(seconds)?.toISOString(), reason: reason || undefined, disconnect: disconnect === 'true' }
			return withPending(t.actions.banned, await unwrap(lacewing.POST('/bans', { body })))
		},
	})
