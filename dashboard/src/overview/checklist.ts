// The production checklist, which the nodes work out.
import { computed, ref } from 'vue'
import { lacewing, trial, unwrap, warningsOf, type Schemas } from '../api'
import { cluster, openEndpoints } from '../cluster'
import { ask, showWarnings } from '../feedback'
import { can } from '../login'
import { poll } from '../poll'
import { to, type ViewName } from '../route'
import { fieldOf, listenerOf, nameOf } from '../settings/listeners'
import { allowed } from '../shell/views'
import { t } from '../texts'

export type Check = Schemas['ChecklistItem']

/** Asks whether to reject clients without credentials, and then does so in every zone that accepts them. */
export const requireLogin = () =>
	ask({
		title: t.start.require_title,
		text: t.start.require_means,
		action: t.start.actions.anonymous,
		async run() {
			const first = trial.PATCH('/overrides', { body: { set: { 'mqtt.allow_anonymous': 'false' } } })
			await unwrap(first)
			await cluster().setup.refresh()
			const keys = [...new Set(openEndpoints()?.map((e) => `zone.${e.zone}.allow_anonymous`))] // these zones have their own setting
			for (const key of keys) await unwrap(lacewing.PATCH('/overrides', { body: { set: { [key]: 'false' } } }))
			showWarnings(warningsOf((await first).response).filter((text) => !keys.some((key) => text.toLowerCase().includes(key.toLowerCase())))) // those no longer take precedence
			await cluster().setup.refresh()
			return t.start.required
		},
	})

const skippedKey = 'lacewing.checklist.skipped'
/** The items that the user has chosen to skip in this browser. */
const skipped = ref(localStorage.getItem(skippedKey)?.split(',') ?? [])

export function setSkipped(id: string, isSkipped: boolean) {
	skipped.value = skipped.value.filter((other) => other !== id).concat(isSkipped ? id : [])
	localStorage.setItem(skippedKey, skipped.value.join())
}

/** Polls the checklist without the given items or groups. Of the others, only those that the user has chosen have the status "skipped". */
export function useChecklist(skip?: string[]) {
	const fetch = (signal: AbortSignal) => unwrap(lacewing.GET('/checklist', { params: { query: { skip } }, signal }))
	const polled = poll(async (signal) => (await fetch(signal)).items.filter((item) => item.status !== 'skipped'), 60, [() => cluster().setup.data.value?.default_password])
	const withChoice = (item: Check): Check => (item.status !== 'passed' && skipped.value.includes(item.id) ? { ...item, status: 'skipped', findings: [] } : item)
	return { ...polled, data: computed(() => polled.data.value?.map(withChoice)) }
}

/** The page for each item whose fix names neither a command nor a key. The others are about the nodes. */
const pages: Record<string, ViewName> = {
	admin_password: 'admins',
	anonymous: 'devices',
	known_credentials: 'devices',
	topics: 'acl',
	client_ids: 'acl',
	certificates: 'certificates',
	tls: 'listeners',
	cookie: 'settings',
	memory: 'usage',
	same_access: 'plugins',
	alerts: 'overview',
}

/** The page that does the same as a command of `lacewing ctl`. */
const commands: Record<string, ViewName> = { admins: 'admins', apikeys: 'keys', users: 'devices', clientid: 'devices', acl: 'acl', plugins: 'plugins', listeners: 'listeners' }

/** Returns the link to the page that fixes a finding, unless the user's role lacks that page. */
export function linkOf({ id }: Check, { fix, nodes }: Check['findings'][number]) {
	const named = (action?: string) => (can('admin') && action) || t.common.view
	const ofCommand = [...fix.matchAll(/lacewing ctl (\w+)/g)].flatMap(([, name]) => commands[name!] ?? []).at(-1)
	const key = ofCommand || fix.includes('lacewing ctl cluster') ? undefined : /\b(?:listener|zone|mqtt|auth|module|management|dashboard|log|cluster|store|node)\.[\w.-]*\w/.exec(fix)?.[0]
	const listener = key && listenerOf(key)
	if (listener && allowed('listener')) return { href: to('listener', listener, { node: nodes[0], field: fieldOf(key) }), text: t.start.edit_listener(nameOf(listener)) }
	if (key && !listener) return { href: to('settings', '', { q: key, node: nodes[0] }), text: fix.includes('restart the node') ? t.common.view : named(t.start.edit_setting(key)) }
	const page = listener ? 'listeners' : (ofCommand ?? pages[id] ?? 'nodes')
	const action = page === pages[id] ? t.start.actions[id as keyof typeof t.start.actions] : undefined
	return allowed(page) ? { href: to(page), text: action ? named(action) : t.menu[page] } : undefined
}

/** Returns what an item requires, in the user's language. */
export const titleOf = ({ id, title }: Check) => t.start.titles[id] ?? title
