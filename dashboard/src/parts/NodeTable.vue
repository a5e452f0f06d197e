<script setup lang="ts">
// The nodes with their role, version, load and replication state.
import { computed } from 'vue'
import type { Schemas } from '../api'
import { cluster } from '../cluster'
import { bytes, count, rate, share, span, withLocalTimes } from '../format'
import { t } from '../texts'
import Badge, { type Tone } from '../ui/Badge.vue'
import Meter from '../ui/Meter.vue'
import Table, { type Column } from '../ui/Table.vue'

type Node = Schemas['NodeState']
defineSlots<{ actions?(props: { row: Node }): unknown }>()
const c = t.cluster
const { data, error } = cluster().nodes
// Without a response, only the names of the nodes are still known.
const rows = computed(() => data.value?.items.map((n): Node => (error.value ? { node: n.node, self: n.self, running: false, tiebreaker: n.tiebreaker } : n)))
const alone = computed(() => data.value?.items.length === 1)

function role(n: Node): string {
	if (n.tiebreaker) return n.running && n.leader ? c.leading_tiebreaker : c.tiebreaker
	if (!n.running) return '–'
	if (alone.value) return c.single
	return n.leader ? c.leader : c.follower
}

function replication({ node, running }: Node): { tone?: Tone; text: string } {
	if (error.value) return { text: '–' }
	const homes = data.value?.replication?.homes.filter((home) => home.owner === node) ?? []
	const home = homes.find((h) => h.state !== 'serving') ?? homes[0]
	if (home && home.state !== 'serving') return { tone: home.state === 'down' ? 'critical' : 'warning', text: c.home_states[home.state] }
	if (home?.under_replicated) return { tone: 'warning', text: c.under_replicated }
	return home && home.copies.length > 1 ? { tone: 'good', text: c.n_copies(home.copies.filter((copy) => copy.up).length) } : { text: running || home ? c.one_copy : '–' }
}

const columns: Column<Node>[] = [
	{ id: 'node', head: t.clients.node, name: (n) => n.node },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'role', head: c.role, text: role, from: 'm' },
	{ id: 'replication', head: c.replication, from: 'm' },
	{ id: 'clients', head: t.menu.clients, text: (n) => count(n.tiebreaker ? undefined : n.clients), numeric: true, from: 'm' },
	{ id: 'in', head: t.clients.in, text: (n) => rate(n.in), numeric: true, from: 'l' },
	{ id: 'out', head: t.clients.out, text: (n) => rate(n.out), numeric: true, from: 'l' },
	{ id: 'processor', head: c.processor, numeric: true, from: 'm' },
	{ id: 'memory', head: c.memory, about: c.about.memory, text: (n) => bytes(n.memory), numeric: true, from: 'm' },
	{ id: 'release', head: c.release, text: (n) => n.release ?? '–', from: 'l' },
	{ id: 'uptime', head: c.uptime, text: (n) => span(n.uptime), numeric: true, from: 'l' },
]
</script>

<template>
	<Table :label="t.menu.nodes" :columns="columns" :rows="rows" :by="(n) => n.node">
		<template #state="{ row }">
			<Badge v-if="error" tone="off">{{ c.unknown }}</Badge>
			<Badge v-else-if="!row.running" tone="critical">{{ c.down_node }}</Badge>
			<Badge v-else-if="row.disk_fault" tone="critical">{{ c.disk_fault }}</Badge>
			<Badge v-else-if="row.draining" tone="warning">{{ row.drained ? c.drained : c.draining }}</Badge>
			<Badge v-else-if="row.state && c.limited_states[row.state]" :tone="row.state === 'degraded' ? 'warning' : 'critical'">{{ c.limited_states[row.state] }}</Badge>
			<Badge v-else tone="good">{{ c.running }}</Badge>
			<p v-if="row.tiebreaker" class="quiet small phone">{{ c.tiebreaker }}</p>
			<p v-if="row.disk_fault || row.note" class="quiet small">{{ withLocalTimes(row.disk_fault ?? row.note!) }}</p>
		</template>
		<template #replication="{ row }">
			<Badge v-if="replication(row).tone" :tone="replication(row).tone">{{ replication(row).text }}</Badge>
			<span v-else class="quiet">{{ replication(row).text }}</span>
		</template>
		<template #processor="{ row }">{{ share(row.processor) }}<Meter :share="row.processor" :warn="(row.processor ?? 0) > 0.8" /></template>
		<template v-if="$slots.actions && !error" #actions="{ row }"><slot name="actions" :row="row" /></template>
	</Table>
</template>
