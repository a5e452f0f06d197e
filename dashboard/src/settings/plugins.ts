// The plugins of all nodes, and the dialog that loads or unloads one.
import { replaceDefaultPassword } from '../access/password'
import { withPending } from '../actions'
import { lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { cluster } from '../cluster'
import { ask } from '../feedback'
import { sentence } from '../format'
import { poll } from '../poll'
import { t } from '../texts'

export interface Plugin {
	name: string
	title: string
	about: string
	/** The nodes that have loaded it, and those that have not. */
	on: string[]
	off: string[]
	/** The nodes that run it only because the members did when they joined. */
	inherited: string[]
	order?: number
	testable: boolean
	/** What keeps it from working, each with the nodes that report it. */
	problems: string[]
}

export const pollPlugins = () =>
	poll(async (signal) => {
		const { items } = await unwrap(lacewing.GET('/plugins', { signal }))
		return [...new Set(items.map(({ name }) => name))].map((name): Plugin => {
			const rows = items.filter((row) => row.name === name)
			const nodes = (has: (row: (typeof rows)[number]) => boolean) => rows.filter(has).map(({ node }) => node)
			const [title = name, about = ''] = t.plugins.known[name.replace(/^emqx_/, '')] ?? []
			const problems = [...new Set(rows.flatMap((row) => row.problems))].map((text) => `${text} (${nodes((row) => row.problems.includes(text)).join(', ')})`)
			const inherited = nodes((row) => !!row.inherited)
			return { name, title, about, problems, inherited, testable: rows.some((row) => row.testable), on: nodes((row) => row.active), off: nodes((row) => !row.active), order: rows.find((row) => row.auth_order)?.auth_order }
		})
	})

export const setLoaded = (name: string, body: Schemas['PluginLoaded']) => unwrap(lacewing.PUT('/plugins/{name}/loaded', { params: { path: { name } }, body }))

export const testPlugin = (name: string, body: Schemas['PluginSettingsChange']) => unwrap(lacewing.POST('/plugins/{name}/test', { params: { path: { name } }, body }))

/**
 * Tests an authentication plugin before its settings apply to clients. If a check fails, it returns a warning, and whether going on
 * needs `force`. Other plugins lock out no client, and their tests send data.
 */
export async function findProblem(name: string, change: Schemas['PluginSettingsChange']) {
	if (!name.startsWith('emqx_auth_')) return undefined
	const { items } = await testPlugin(name, change)
	const rejected = items.find(({ outcome }) => outcome === 'rejected')
	const check = rejected ?? items.find(({ outcome }) => outcome === 'failed' || outcome === 'unreachable')
	return check && { text: t.plugins.test_failed(check.node, check.subject, sentence(check.detail)), force: rejected && true }
}

/** Makes a change, and offers to force it if the plugin's server rejects the login. Resolves to whether the change was made. */
export async function offerForce(action: string, change: (force?: boolean) => Promise<unknown>) {
	try {
		await change()
		return true
	} catch (fault) {
		const { body, message } = fault as ApiError
		if ((body as Schemas['Failure'] | undefined)?.code !== 'login_rejected') throw fault
		return ask({ title: t.plugins.outcomes.rejected, text: message, action, danger: true, run: async () => void (await change(true)) })
	}
}

/** Asks whether to load or unload a plugin, by default on all nodes. */
export async function switchPlugin(name: string, loaded: boolean, { testable, node }: { testable?: boolean; node?: string } = {}) {
	const p = t.plugins
	if (loaded && name.startsWith('emqx_auth_') && !(await replaceDefaultPassword())) return false
	const problem = loaded && testable ? await findProblem(name, { node }) : undefined
	const text = [loaded ? p.load_means : p.unload_means, name.startsWith('emqx_auth_') && (loaded ? p.load_authenticator : p.unload_authenticator), !loaded && p.warnings[name]]
	return ask({
		title: node ? p.load_on(name, node) : (loaded ? p.load_title : p.unload_title)(name),
		text: problem?.text ?? text.filter(Boolean).join(' '),
		action: problem ? p.load_anyway : loaded ? p.load : p.unload,
		danger: !loaded || !!problem,
		async run() {
			const result = await setLoaded(name, { loaded, node, force: problem?.force })
			cluster().setup.refresh()
			return withPending((loaded ? p.loaded : p.unloaded)(name), result)
		},
	})
}
