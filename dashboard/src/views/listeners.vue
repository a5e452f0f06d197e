<script setup lang="ts">
// The listeners of all nodes. MQTT listeners can be stopped and started, and link to their form.
import { computed } from 'vue'
import { unwrap, lacewing, v3 } from '../api'
import { runningNodes } from '../cluster'
import { count, plain } from '../format'
import { can } from '../login'
import NodeSelect from '../parts/NodeSelect.vue'
import Table, { type Column } from '../ui/Table.vue'
import { poll } from '../poll'
import { ask, attempt } from '../feedback'
import { parameter, to } from '../route'
import { fetchListenerSettings, fieldOf, listenerOf, nameOf } from '../settings/listeners'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Page from '../ui/Page.vue'

const l = t.listeners
// Stopped listeners come first, because they need attention.
const states = {
	stopped: { order: 0, tone: 'critical', text: l.shut },
	running: { order: 1, tone: 'good', text: l.open },
	off: { order: 2, tone: 'off', text: t.listener.off },
} as const
interface Row {
	node: string
	protocol: string
	address: string
	/** The name used to stop and start the listener. */
	name?: string
	state: keyof typeof states
	clients?: number
	limit?: number
	ended?: string
}

const { data, error, refresh } = poll(async (signal) => {
	const [all, { items }] = await Promise.all([unwrap(v3.GET('/listeners', { signal })), unwrap(lacewing.GET('/listeners', { signal }))])
	const rows = all.flatMap(({ node: name, listeners }) =>
		listeners.map((row): Row => {
			const named = items.find((item) => item.open && item.node === name && item.name.startsWith(row.protocol + ' ') && item.address === row.listen_on)
			const ended = Object.entries(Object.assign({}, ...[row.shutdown_count].flat()) as Record<string, number>)
			return { node: name, protocol: row.protocol, address: row.listen_on, name: named?.name, state: 'running', clients: row.current_conns, limit: row.max_conns, ended: ended.map(([why, n]) => `${why.replaceAll('_', ' ')}: ${count(n)}`).join(' · ') }
		}),
	)
	return rows.concat(items.filter((item) => !item.open).map((item): Row => ({ ...item, state: 'stopped', protocol: item.name.split(' ')[0]! })))
}, 5)

// A listener that is off appears only in the settings, which are too large to poll as often.
const settings = poll((signal) => fetchListenerSettings(signal), 60, [() => runningNodes().join()])
const turnedOff = computed(() =>
	[...(settings.data.value ?? [])].flatMap(([node, all]) => {
		const names = all.filter((s) => fieldOf(s.key) === 'address' && s.value === 'off').map((s) => nameOf(listenerOf(s.key)!))
		const isListed = (name: string) => data.value?.some((row) => row.node === node && row.name === name)
		return names.filter((name) => !isListed(name)).map((name): Row => ({ node, name, protocol: name.split(' ')[0]!, address: '', state: 'off' }))
	}),
)

function formOf({ node, name }: Row) {
	const ids = settings.data.value?.get(node)?.map(({ key }) => listenerOf(key)!)
	const id = ids?.find((id) => nameOf(id) === name)
	return id && to('listener', id, { node })
}

const only = parameter('node', '')
const compare = (a: Row, b: Row) => states[a.state].order - states[b.state].order || a.node.localeCompare(b.node)
const rows = computed(() => data.value?.concat(turnedOff.value).filter((r) => !only.value || r.node === only.value).sort(compare))

const path = ({ node, name }: Row) => ({ params: { path: { node, name: name! } } })
const start = (row: Row) => attempt(() => unwrap(lacewing.POST('/nodes/{node}/listeners/{name}/restart', path(row))).then(refresh).then(() => l.opened(plain(row.name!))))
const stop = (row: Row) =>
	ask({
		title: l.close_title(plain(row.name!), plain(row.node)),
		text: l.close_means,
		action: l.close,
		danger: true,
		run: () => unwrap(lacewing.POST('/nodes/{node}/listeners/{name}/stop', path(row))).then(refresh).then(() => l.closed(plain(row.name!))),
	})

const full = (r: Row) => !!r.limit && r.clients! >= 0.9 * r.limit
const columns: Column<Row>[] = [
	{ id: 'protocol', head: t.client.listener, wraps: true },
	{ id: 'address', head: t.clients.address, name: (r) => r.address || undefined },
	{ id: 'node', head: t.clients.node, text: (r) => r.node, from: 'm' },
	{ id: 'state', head: t.clients.state, from: 'm' },
	{ id: 'clients', head: l.connections, numeric: true, from: 'm' },
	{ id: 'limit', head: l.limit, text: (r) => count(r.limit), numeric: true, from: 'm' },
	{ id: 'ended', head: l.ended, text: (r) => r.ended || '–', wraps: true, from: 'l' },
]
</script>

<template>
	<Page :title="t.menu.listeners" :about="t.about.listeners" :error="error">
		<template #actions>
			<NodeSelect v-model="only" all />
			<a v-if="can('admin')" class="button primary" :href="to('listener')"><Icon name="plus" />{{ t.listener.new }}</a>
		</template>
		<Card flush>
			<Table :label="t.menu.listeners" :columns="columns" :rows="rows" :by="(r) => r.node + (r.name ?? r.protocol) + r.address">
				<template #protocol="{ row }">
					{{ row.name ?? row.protocol }}
					<p class="quiet small listener-node">{{ row.node }}<template v-if="row.state !== 'running'"> · {{ states[row.state].text }}</template></p>
				</template>
				<template #state="{ row }"><Badge :tone="states[row.state].tone">{{ states[row.state].text }}</Badge></template>
				<template #clients="{ row }"><Badge v-if="full(row)" tone="critical">{{ count(row.clients) }}</Badge><template v-else>{{ count(row.clients) }}</template></template>
				<template v-if="can('operator')" #actions="{ row }">
					<button v-if="row.name && row.state === 'running'" type="button" class="plain" @click="stop(row)">{{ l.close }}</button>
					<button v-if="row.state === 'stopped'" type="button" class="plain" @click="start(row)">{{ l.reopen }}</button>
					<a v-if="can('admin') && formOf(row)" class="button plain" :href="formOf(row)">{{ t.common.edit }}</a>
				</template>
			</Table>
		</Card>
		<p class="quiet">{{ l.in_file }}</p>
	</Page>
</template>

<style>
@media (min-width: 640px) { .listener-node { display: none; } }
</style>
