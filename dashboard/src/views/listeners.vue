<script setup lang="ts">
// The listeners of all nodes. MQTT listeners can be stopped and started.
import { computed } from 'vue'
import { unwrap, lacewing, v3 } from '../api'
import { count, plain } from '../format'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const l = t.listeners
interface Row {
	node: string
	protocol: string
	address: string
	/** The name used to stop and start the listener. */
	name?: string
	open: boolean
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
			return { node: name, protocol: row.protocol, address: row.listen_on, name: named?.name, open: true, clients: row.current_conns, limit: row.max_conns, ended: ended.map(([why, n]) => `${why} ${count(n)}`).join(' · ') }
		}),
	)
	return rows.concat(items.filter((item) => !item.open).map((item) => ({ ...item, protocol: item.name.split(' ')[0]! })))
}, 5)
const rows = computed(() => data.value?.toSorted((a, b) => Number(a.open) - Number(b.open)))

async function turn({ node, name, address, open }: Row) {
	if (open && (await confirmAction({ title: l.close_title(plain(name!), plain(`${address}, ${node}`)), text: l.close_means, action: l.close })) === undefined) return
	await attempt(async () => {
		const params = { params: { path: { node, name: name! } } }
		await unwrap(open ? lacewing.POST('/nodes/{node}/listeners/{name}/stop', params) : lacewing.POST('/nodes/{node}/listeners/{name}/restart', params))
		return (open ? l.closed : l.opened)(plain(name!))
	})
	refresh()
}

const full = (r: Row) => !!r.limit && r.clients! >= 0.9 * r.limit
const columns: Column<Row>[] = [
	{ id: 'address', head: t.clients.address },
	{ id: 'protocol', head: t.client.protocol, text: (r) => r.protocol },
	{ id: 'state', head: t.clients.state, from: 'm' },
	{ id: 'clients', head: l.connections, numeric: true },
	{ id: 'limit', head: l.limit, text: (r) => count(r.limit), numeric: true, from: 'm' },
	{ id: 'ended', head: l.ended, text: (r) => r.ended ?? '', wraps: true, from: 'l' },
	{ id: 'node', head: t.clients.node, from: 'm' },
	{ id: 'do', head: '', numeric: true },
]
</script>

<template>
	<h1 class="unseen">{{ t.menu.listeners }}</h1>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<Table :label="t.menu.listeners" :columns="columns" :rows="rows" :by="(r) => r.node + r.protocol + r.address">
		<template #address="{ row }"><Name :text="row.address" /></template>
		<template #state="{ row }"><span :class="{ critical: !row.open }">{{ row.open ? '✓ ' + l.open : '■ ' + l.shut }}</span></template>
		<template #clients="{ row }"><span :class="{ critical: full(row) }">{{ full(row) ? '■ ' : '' }}{{ count(row.clients) }}</span></template>
		<template #node="{ row }"><Name :text="row.node" /></template>
		<template #do="{ row }">
			<button v-if="row.name" type="button" class="plain" @click="turn(row)">{{ row.open ? l.close + ' …' : l.reopen }}</button>
		</template>
	</Table>
</template>
