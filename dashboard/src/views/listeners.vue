<script setup lang="ts">
// The listeners of the cluster, each with its nodes. MQTT listeners can be stopped and started, and link to their form.
import { computed } from 'vue'
import { unwrap, lacewing, v3 } from '../api'
import { cluster, runningNodes } from '../cluster'
import { count, plain, sentence } from '../format'
import { can } from '../login'
import NodeSelect from '../parts/NodeSelect.vue'
import Table, { type Column } from '../ui/Table.vue'
import { poll } from '../poll'
import { ask, attempt } from '../feedback'
import { parameter, to } from '../route'
import { fetchListenerSettings, fieldOf, idOf, listenerOf, nameOf } from '../settings/listeners'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'

const l = t.listeners
// Stopped listeners come first, because they need attention.
const states = {
	stopped: { order: 0, tone: 'critical', text: l.shut },
	refusing: { order: 1, tone: 'warning', text: l.refusing },
	running: { order: 2, tone: 'good', text: l.open },
	off: { order: 3, tone: 'off', text: t.listener.off },
} as const
/** A listener on one node. */
interface Use {
	node: string
	protocol: string
	address: string
	/** The name used to stop and start the listener. */
	name?: string
	state: keyof typeof states
	/** Why it could not be opened. */
	error?: string
	clients?: number
	limit?: number
	ended?: Record<string, number>
}
interface Row {
	name: string
	uses: Use[]
}

const { data, error, refresh } = poll(async (signal) => {
	const [all, { items }] = await Promise.all([unwrap(v3.GET('/listeners', { signal })), unwrap(lacewing.GET('/listeners', { signal }))])
	const rows = all.flatMap(({ node: name, listeners }) =>
		listeners.map((row): Use => {
			const named = items.find((item) => item.open && item.node === name && item.name.startsWith(row.protocol + ' ') && item.address === row.listen_on)
			const ended = Object.assign({}, ...[row.shutdown_count].flat()) as Record<string, number>
			return { node: name, protocol: row.protocol, address: row.listen_on, name: named?.name, state: 'running', clients: row.current_conns, limit: row.max_conns, ended }
		}),
	)
	return rows.concat(items.filter((item) => !item.open).map((item): Use => ({ ...item, clients: item.remaining_clients, state: 'stopped', protocol: item.name.split(' ')[0]! })))
}, 5)

// A listener that is off appears only in the settings, which are too large to poll as often.
const settings = poll((signal) => fetchListenerSettings(signal), 60, [() => runningNodes().join()])
const turnedOff = computed(() =>
	[...(settings.data.value ?? [])].flatMap(([node, all]) => {
		const names = all.filter((s) => fieldOf(s.key) === 'address' && s.value === 'off').map((s) => nameOf(listenerOf(s.key)!))
		const isListed = (name: string) => data.value?.some((row) => row.node === node && row.name === name)
		return names.filter((name) => !isListed(name)).map((name): Use => ({ node, name, protocol: name.split(' ')[0]!, address: '', state: 'off' }))
	}),
)

/** Marks an open listener for clients whose node does not admit them. */
function withNodeState(use: Use): Use {
	const node = cluster().nodes.data.value?.items.find(({ node }) => node === use.node)
	const refuses = node?.draining || ['closed', 'waiting', 'retired'].includes(node?.state ?? '')
	return use.state === 'running' && refuses && !use.protocol.startsWith('http') ? { ...use, state: 'refusing' } : use
}

const consoleListener = 'mqtt:ws console' // the only MQTT listener that cannot be stopped, and so has no name in the API
const only = parameter('node', '')
const rows = computed(() => {
	if (!data.value) return undefined
	const compare = (a: Use, b: Use) => states[a.state].order - states[b.state].order || a.node.localeCompare(b.node)
	const byName = new Map<string, Use[]>()
	for (const use of data.value.map(withNodeState).concat(turnedOff.value).filter(({ node }) => !only.value || node === only.value).sort(compare)) {
		const name = use.name ?? (use.protocol === 'mqtt:ws' ? consoleListener : use.protocol)
		byName.set(name, [...(byName.get(name) ?? []), use])
	}
	return [...byName].map(([name, uses]): Row => ({ name, uses }))
})

const distinct = <T,>(values: T[]) => [...new Set(values)]
const nodesIn = ({ uses }: Row, ...wanted: Use['state'][]) => distinct(uses.filter((use) => wanted.includes(use.state)).map(({ node }) => node))
const statesOf = (row: Row) => distinct(row.uses.map(({ state }) => state)).map((state) => ({ ...states[state], nodes: nodesIn(row, state).join(', ') }))
const addressesOf = ({ uses }: Row) => distinct(uses.map(({ address }) => address).filter(Boolean))
const causesOf = ({ uses }: Row) => distinct(uses.flatMap((use) => use.error ?? []))
const formOf = ({ name, uses }: Row) => idOf(name) && uses[0]!.name && to('listener', idOf(name), { node: uses[0]!.node })
const isFull = ({ uses }: Row) => uses.some(({ clients, limit }) => !!limit && clients! >= 0.9 * limit)
function total({ uses }: Row, field: 'clients' | 'limit') {
	const values = uses.flatMap((use) => use[field] ?? [])
	return count(values.length ? values.reduce((a, b) => a + b) : undefined)
}
function describeEnded({ uses }: Row) {
	const sums = new Map<string, number>()
	for (const [why, n] of uses.flatMap(({ ended }) => Object.entries(ended ?? {}))) sums.set(why, (sums.get(why) ?? 0) + n)
	return [...sums].map(([why, n]) => `${why.replaceAll('_', ' ')}: ${count(n)}`).join(' · ') || '–'
}

const path = (node: string, name: string) => ({ params: { path: { node, name } } })
const start = (row: Row) =>
	attempt(async () => {
		await Promise.all(nodesIn(row, 'stopped').map((node) => unwrap(lacewing.POST('/nodes/{node}/listeners/{name}/restart', path(node, row.name))))).finally(refresh)
		return l.opened(plain(row.name))
	})
function stop(row: Row) {
	const nodes = nodesIn(row, 'running', 'refusing')
	const hasChoice = nodes.length > 1
	return ask({
		title: l.close_title(plain(row.name), hasChoice ? l.one_node : plain(nodes[0]!)),
		text: l.close_means,
		action: l.close,
		danger: true,
		fields: hasChoice ? { node: { label: t.clients.node, value: nodes[0], choices: nodes } } : undefined,
		run: ({ node }) => unwrap(lacewing.POST('/nodes/{node}/listeners/{name}/stop', path(node ?? nodes[0]!, row.name))).then(refresh).then(() => l.closed(plain(row.name))),
	})
}

const columns: Column<Row>[] = [
	{ id: 'protocol', head: t.client.listener, wraps: true },
	{ id: 'address', head: t.clients.address, from: 'm' },
	{ id: 'nodes', head: t.menu.nodes, wraps: true, from: 'm' },
	{ id: 'clients', head: l.connections, numeric: true },
	{ id: 'limit', head: l.limit, text: (r) => total(r, 'limit'), numeric: true, from: 'l' },
	{ id: 'ended', head: l.ended, text: describeEnded, wraps: true, from: 'l' },
]
</script>

<template>
	<Page :title="t.menu.listeners" :about="t.about.listeners" :error="error">
		<template #actions>
			<NodeSelect v-model="only" all />
			<a v-if="can('admin')" class="button primary" :href="to('listener')"><Icon name="plus" />{{ t.listener.new }}</a>
		</template>
		<Card flush>
			<Table :label="t.menu.listeners" :columns="columns" :rows="rows" :by="(r) => r.name">
				<template #protocol="{ row }">
					{{ row.name }}
					<p v-if="row.name === consoleListener" class="quiet small">{{ l.of_console }}</p>
					<div class="quiet small listener-details">
						<p>{{ addressesOf(row).join(', ') }}</p>
						<p v-for="{ text, tone, nodes } in statesOf(row)" :key="text"><Badge :tone="tone">{{ text }}</Badge> {{ nodes }}</p>
					</div>
					<p v-for="cause in causesOf(row)" :key="cause" class="small critical listener-cause">{{ sentence(cause) }}</p>
				</template>
				<template #address="{ row }"><p v-for="address in addressesOf(row)" :key="address"><Name :text="address" /></p></template>
				<template #nodes="{ row }">
					<p v-for="{ text, tone, nodes } in statesOf(row)" :key="text" class="listener-state"><Badge :tone="tone">{{ text }}</Badge> <span class="quiet small">{{ nodes }}</span></p>
				</template>
				<template #clients="{ row }"><Badge v-if="isFull(row)" tone="critical">{{ total(row, 'clients') }}</Badge><template v-else>{{ total(row, 'clients') }}</template></template>
				<template v-if="can('operator')" #actions="{ row }">
					<div class="listener-actions">
						<button v-if="row.uses[0]!.name && nodesIn(row, 'running', 'refusing').length" type="button" class="plain" @click="stop(row)">{{ l.close }}</button>
						<button v-if="nodesIn(row, 'stopped').length" type="button" class="plain" @click="start(row)">{{ l.reopen }}</button>
						<a v-if="can('admin') && formOf(row)" class="button plain" :href="formOf(row)">{{ t.common.edit }}</a>
					</div>
				</template>
			</Table>
		</Card>
		<p class="quiet">{{ l.in_file }}</p>
	</Page>
</template>

<style>
.listener-cause { max-width: 60ch; overflow-wrap: anywhere; }
.listener-details p + p, .listener-state + .listener-state { margin-top: 4px; }
@media (max-width: 639px) { .listener-actions { display: grid; justify-items: end; } }
@media (min-width: 640px) { .listener-details { display: none; } }
</style>
