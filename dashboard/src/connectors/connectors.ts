// Bridges, web hooks and sinks, which the API calls connectors and lists once for each node.
import { lacewing, unwrap, type Schemas } from '../api'
import { can } from '../login'
import { poll } from '../poll'
import { to } from '../route'
import { allowed } from '../shell/views'
import type { Tone } from '../ui/Badge.vue'

export type OnNode = Schemas['Connector']
export type Kind = OnNode['kind']

/** A connector with its counts summed over all nodes, and the state of the node that is worst off. */
export interface Connector extends Pick<OnNode, 'kind' | 'name' | 'state' | 'address' | 'error' | 'queue' | 'sent' | 'dropped' | 'in' | 'out'> {
	dead_letters: number
	nodes: OnNode[]
}

/** The tone of each state, worst first. */
export const tones: Record<OnNode['state'], Tone> = { away: 'critical', removed: 'warning', connecting: 'info', stopped: 'off', running: 'good', standby: 'off' }

function combine(nodes: OnNode[]): Connector {
	const order = Object.keys(tones)
	const worst = nodes.toSorted((a, b) => order.indexOf(a.state) - order.indexOf(b.state))[0]!
	const sum = (field: 'queue' | 'sent' | 'dropped' | 'in' | 'out' | 'dead_letters') => nodes.reduce((total, row) => total + (row[field] ?? 0), 0)
	return { ...worst, nodes, queue: sum('queue'), sent: sum('sent'), dropped: sum('dropped'), in: sum('in'), out: sum('out'), dead_letters: sum('dead_letters') }
}

export const pollConnectors = (seconds: number) =>
	poll(async (signal) => {
		const { items } = await unwrap(lacewing.GET('/connectors', { signal }))
		const id = ({ kind, name }: OnNode) => `${kind} ${name}`
		return [...new Set(items.map(id))].map((one) => combine(items.filter((row) => id(row) === one)))
	}, seconds)

/** Returns the address of a connector's page, or of its dead letters if the user's role can open only those. */
export const pageOf = ({ kind, name }: Pick<OnNode, 'kind' | 'name'>, tab?: string) => (kind === 'web_hook' ? to('webhook', '', { tab }) : allowed(kind) ? to(kind, name, { tab }) : allowed('letters') ? to('letters', `${kind}/${name}`) : undefined)

export type Tab = 'status' | 'dead_letters' | 'settings'
export const tabsFor = (settings: boolean): Tab[] => (['status', 'dead_letters', 'settings'] as const).filter((tab) => (tab === 'dead_letters' ? can('operator') : tab === 'status' || settings))

/** Whether an error or a reason says that dead letters were meant for the destination of a deleted connector. */
export const needsNewDestination = (text: string) => text.includes('to_new_destination')
