// Column definitions for the client tables in several views.
import type { Schemas } from './api'
import { count, millis, rate, span } from './format'
import type { Column } from './ui/Table.vue'
import { t } from './texts'

export type Client = Schemas['Client']

/** Whether the queue is at least 90% full, so that messages are being dropped or soon will be. */
export const full = (c: { queue: number; max_queue?: number }) => !!c.max_queue && c.queue >= 0.9 * c.max_queue

/** Describes how a queue is changing, such as "Empty in 4 min". Returns '' for an empty queue. */
export function trend(c: { queue: number; queue_rate?: number }): string {
	if (!c.queue || !c.queue_rate || Math.abs(c.queue_rate) < 0.05) return c.queue ? t.clients.steady : ''
	return c.queue_rate > 0 ? t.clients.grows(rate(c.queue_rate)) : t.clients.shrinks(span(c.queue / -c.queue_rate))
}

const c = t.clients
const all: Column<Client>[] = [
	{ id: 'client_id', head: c.client },
	{ id: 'username', head: c.username, name: (r) => r.username, from: 'm' },
	{ id: 'state', head: c.state },
	{ id: 'protocol', head: t.client.protocol, text: (r) => r.protocol ?? '–', from: 'l' },
	{ id: 'address', head: c.address, text: (r) => r.address ?? '–', from: 'l' },
	{ id: 'node', head: c.node, text: (r) => r.node, from: 'l' },
	{ id: 'queue', head: c.queue, about: c.about.queue, numeric: true },
	{ id: 'trend', head: c.trend, text: trend, from: 'm' },
	{ id: 'age', head: c.age, about: c.about.age, text: (r) => span(r.age), numeric: true, from: 'm' },
	{ id: 'dropped', head: c.dropped, about: c.about.dropped, text: (r) => count(r.dropped), numeric: true, from: 'm' },
	{ id: 'ack_time', head: c.ack_time, about: c.about.ack_time, text: (r) => millis(r.ack_time), numeric: true, from: 'xl' },
	{ id: 'in', head: c.in, about: c.about.in, text: (r) => rate(r.in), numeric: true, from: 'm' },
	{ id: 'out', head: c.out, about: c.about.out, text: (r) => rate(r.out), numeric: true, from: 'm' },
	{ id: 'reconnects', head: c.reconnects, about: c.about.reconnects, text: (r) => count(r.reconnects), numeric: true, from: 'xl' },
]
const numeric = ['queue', 'age', 'dropped', 'ack_time', 'in', 'out', 'reconnects']

/** Returns the named columns in order. Numeric columns are sortable. */
export const columns = (...names: string[]) => names.map((name) => ({ ...all.find(({ id }) => id === name)!, sorts: numeric.includes(name) }))
