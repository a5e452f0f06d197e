<script setup lang="ts">
// Webhooks and bridges, with one row for each node. Actions apply to all nodes.
import { computed } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count, moment, plain, rate, since } from '../format'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

type Row = Schemas['Connector']
const c = t.connectors
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/connectors', { signal })), 2)
const id = (r: Row) => `${r.kind} ${r.name} ${r.node}`

// A standby node only forwards to the active one. Hide its row unless it has nonzero counts or no node is active.
const rows = computed(() => {
	const all = data.value?.items
	const hasActiveNode = (r: Row) => all!.some((other) => other.kind === r.kind && other.name === r.name && other.state !== 'standby')
	return all?.filter((r) => r.state !== 'standby' || r.queue || r.dropped || r.late || !hasActiveNode(r))
})
const failed = computed(() => rows.value?.filter((r) => r.error) ?? [])

async function act({ kind, name }: Row, action: 'start' | 'stop' | 'purge') {
	if (action !== 'start' && (await confirmAction({ title: c.confirm[action](name), text: c.means[action], action: c[action] })) === undefined) return
	await attempt(async () => {
		await unwrap(lacewing.POST('/connectors/{kind}/{name}/actions', { params: { path: { kind, name } }, body: { action } }))
		return c.done[action](name)
	})
	refresh()
}

const signs: Partial<Record<Row['state'], [string, string?]>> = { running: ['✓'], away: ['■', 'critical'], removed: ['▲', 'warning'] }
const columns: Column<Row>[] = [
	{ id: 'name', head: c.name, text: (r) => r.name },
	{ id: 'state', head: t.clients.state },
	{ id: 'address', head: t.clients.address, from: 'l' },
	{ id: 'queue', head: c.queue, text: (r) => count(r.queue), numeric: true },
	{ id: 'oldest', head: c.oldest, text: (r) => since(r.oldest), numeric: true, from: 'm' },
	{ id: 'out', head: c.out, text: (r) => rate(r.out), numeric: true, from: 'm' },
	{ id: 'in', head: c.in, text: (r) => (r.kind === 'bridge' ? rate(r.in) : ''), numeric: true, from: 'm' },
	{ id: 'dropped', head: c.dropped, text: (r) => count(r.dropped), numeric: true, from: 'm' },
	{ id: 'late', head: c.late, about: c.late_about, text: (r) => (r.kind === 'bridge' ? count(r.late) : ''), numeric: true, from: 'l' },
	{ id: 'node', head: t.clients.node, text: (r) => r.node, from: 'm' },
	{ id: 'do', head: '', numeric: true, wraps: true },
]
const errors: Column<Row>[] = [
	{ id: 'name', head: c.name, text: (r) => r.name },
	{ id: 'error', head: c.error, wraps: true },
	{ id: 'at', head: t.events.at, text: (r) => moment(r.error_at), from: 'm' },
	{ id: 'node', head: t.clients.node, text: (r) => r.node, from: 'm' },
]
</script>

<template>
	<h1 class="unseen">{{ t.menu.connectors }}</h1>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<Table :label="t.menu.connectors" :columns="columns" :rows="rows" :by="id" :none="c.none">
		<template #state="{ row }"><span :class="signs[row.state]?.[1]">{{ signs[row.state]?.[0] ?? '·' }} {{ c.states[row.state] }}</span></template>
		<template #address="{ row }"><Name v-if="row.address" :text="row.address" /></template>
		<template #do="{ row }">
			<button v-if="row.queue" type="button" class="plain" @click="act(row, 'purge')">{{ c.purge }} …</button>
			{{ ' ' }}
			<button v-if="row.state === 'stopped'" type="button" class="plain" @click="act(row, 'start')">{{ c.start }}</button>
			<button v-else-if="row.state !== 'removed'" type="button" class="plain" @click="act(row, 'stop')">{{ c.stop }} …</button>
		</template>
	</Table>
	<section v-if="failed.length">
		<h2>{{ c.errors }}</h2>
		<Table :label="c.errors" :columns="errors" :rows="failed" :by="id">
			<template #error="{ row }">{{ plain(row.error!) }}</template>
		</Table>
	</section>
</template>
