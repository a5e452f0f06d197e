// MQTT listeners as groups of settings. A listener's ID is its type and name, such as tcp.external. Its fields are its keys
// without the prefix listener.ID, and the prefix itself is the field `address`.
import { lacewing, trial, unwrap, warningsOf, type Schemas } from '../api'
import { runningNodes } from '../cluster'
import { t } from '../texts'
import { normalize } from '../units'
import { entryOf, fetchSettings, written, type Entry, type Setting, type Values } from './entries'

export type Change = Pick<Schemas['OverridesChange'], 'node' | 'set' | 'unset'>

/** Returns the ID of the MQTT listener that a key belongs to, if any. */
export const listenerOf = (key: string) => /^listener\.((?:tcp|ssl|ws|wss)\.[^.]+)/.exec(key)?.[1]
/** Returns the name that the node uses for a listener, such as "mqtt:tcp external". */
export const nameOf = (id: string) => `mqtt:${id.replace('.', ' ')}`
/** Returns the ID of the listener with such a name, or nothing if it is not an MQTT listener. */
export const idOf = (name: string) => /^mqtt:((?:tcp|ssl|ws|wss) .+)/.exec(name)?.[1]?.replace(' ', '.')
export const keyOf = (id: string, field: string) => (field === 'address' ? `listener.${id}` : `listener.${id}.${field}`)
export const fieldOf = (key: string) => key.split('.').slice(3).join('.') || 'address'

/** Returns the listener settings by node. A node that does not respond is left out, unless it is the required one. */
export async function fetchListenerSettings(signal?: AbortSignal, required?: string) {
	const byNode = new Map<string, Setting[]>()
	async function fetchFrom(node: string) {
		try {
			const settings = await fetchSettings(node, signal)
			byNode.set(node, settings.filter(({ key }) => listenerOf(key)))
		} catch (fault) {
			if (node === required) throw fault
		}
	}
	const nodes = new Set(runningNodes().concat(required ?? []))
	await Promise.all([...nodes].map(fetchFrom))
	return byNode
}

/** Returns the names of a node's zones. */
export async function fetchZones(node: string, signal?: AbortSignal) {
	return (await fetchSettings(node, signal)).flatMap(({ key }) => /^zone\.([^.$]+)\.enable_acl$/.exec(key)?.[1] ?? [])
}

/**
 * Returns the runtime values, or throws if one of the required nodes keeps failing to respond. Without that node's values, a reset
 * would store defaults instead of unsetting keys. The list waits only a second for each node, so a busy node gets several attempts.
 */
export async function fetchOverrides(required: string[], signal?: AbortSignal) {
	const maxAttempts = 5
	for (let attempt = 1; ; attempt++) {
		const call = lacewing.GET('/overrides', { signal })
		const { items } = await unwrap(call)
		const { response } = await call
		const omitted = response.headers.get('X-Cluster-Partial')?.split(/, */) ?? []
		const silent = required.filter((node) => omitted.includes(node))
		if (!silent.length) return items
		if (attempt === maxAttempts) throw new Error(t.common.missing(silent.join(', ')))
	}
}

/** Returns the address of a listener, and its other fields that are set. */
export function valuesOf(settings: Setting[], id: string): Values {
	const shown = settings.filter((s) => listenerOf(s.key) === id && (s.origin !== 'default' || fieldOf(s.key) === 'address'))
	return Object.fromEntries(shown.map((s) => [fieldOf(s.key), written(s)]))
}

/** Returns the entries of a listener's form. They come from the templates, but a built-in listener has its own defaults. */
export function entriesOf(settings: Setting[], id: string, zones: string[]): Entry[] {
	const templates = settings.filter(({ key }) => listenerOf(key) === id.replace(/\..*/, '.$$name'))
	const hasTLS = /^(ssl|wss)\./.test(id)
	return templates.map((template) => {
		const field = fieldOf(template.key)
		const entry = entryOf(settings.find(({ key }) => key === keyOf(id, field)) ?? template)
		const isAboutTLS = hasTLS && /peer_cert|crlfile|handshake_timeout|max_record_size/.test(field)
		return { ...entry, key: field, choices: field === 'zone' ? zones : entry.choices, required: field === 'address', section: isAboutTLS ? 'tls' : undefined }
	})
}

/** The runtime values of one listener, as a change for one node or for all nodes sees them. */
export class RuntimeValues {
	private rows: Schemas['Override'][]

	constructor(
		overrides: Schemas['Override'][],
		private id: string,
		private node?: string,
	) {
		this.rows = overrides.filter(({ key }) => listenerOf(key) === id)
	}

	/** Returns the rows that the change can unset. One node cannot unset a value of the cluster. */
	removable() {
		return this.rows.filter((row) => !this.node || (row.node === this.node && row.scope === 'node'))
	}

	/** Returns what a field would be on each node after it is unset, or nothing if it would not return to the file. */
	fileValues(field: string) {
		const key = keyOf(this.id, field)
		const clusterValueRemains = this.node && this.rows.some((row) => row.key === key && row.scope === 'cluster')
		return clusterValueRemains ? [] : this.removable().filter((row) => row.key === key)
	}

	/** Reports whether unsetting a field returns it to its default. */
	isRuntimeOnly(field: string) {
		const rows = this.fileValues(field)
		return rows.length > 0 && rows.every((row) => !row.file_source)
	}
}

/** Returns the keys to set and unset so that a listener has the values of its form. */
export function changeOf(id: string, entries: Entry[], saved: Values, values: Values, runtime: RuntimeValues): Change {
	const set: Values = {}
	const unset: string[] = []
	for (const field of editedFields(entries, saved, values)) {
		const key = keyOf(id, field)
		const entry = entries.find((entry) => entry.key === field) // a numbered access rule has none, and so no default
		const isCleared = entry ? !(field in values) : !values[field]
		if (!isCleared) set[key] = values[field]!
		else if (runtime.isRuntimeOnly(field)) unset.push(key)
		else if (entry) set[key] = entry.default
		else throw new Error(t.listener.cannot_remove(key))
	}
	return { set, unset }
}

/** Returns the fields whose value differs from the saved one. */
export function editedFields(entries: Entry[], saved: Values, values: Values) {
	return Object.keys({ ...saved, ...values }).filter((field) => {
		const entry = entries.find(({ key }) => key === field.replace(/\.[^.]+$/, '.$$N'))
		if (!entry) return false // left over from another type of listener
		return normalize(entry.type, values[field] ?? entry.default) !== (saved[field] ?? entry.default)
	})
}

export const sendChange = (body: Change) => unwrap(lacewing.PATCH('/overrides', { body }))

/** Has the nodes check a change without applying it. Returns their warnings, and the number of clients that it would disconnect. */
export async function checkChange(change: Change) {
	const call = trial.PATCH('/overrides', { body: { ...change, dry_run: true } })
	const result = await unwrap(call)
	const { response } = await call
	return { clients: result.disconnected_clients ?? 0, warnings: warningsOf(response) }
}
