<script setup lang="ts">
// The cluster's nodes, the copies of their sessions and the links between them, with actions to drain or remove a node.
import { computed } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { bytes, count, millis, plain, rate, share, span } from '../format'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { to } from '../route'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

type Node = Schemas['NodeState']
type Home = Schemas['Home']
const c = t.cluster
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/nodes', { signal })), 5)
const nodes = computed(() => data.value?.items)
const linked = computed(() => nodes.value?.filter((n) => n.links?.length) ?? [])
const link = (from: Node, name: string) => from.links?.find((l) => l.node === name)
const replication = computed(() => ((nodes.value?.length ?? 0) > 1 ? data.value?.replication : undefined))
const replicated = computed(() => !!replication.value && (replication.value.copies > 1 || replication.value.homes.some((h) => h.copies.length > 1)))
const judged = computed(() => nodes.value?.filter((n) => n.safe_to_stop !== undefined))

const slow = 100 // milliseconds; clients notice a slower disk sync
const full = (n: Node) => n.disk_free !== undefined && n.disk_free < 1e9
const path = (n: Node) => ({ params: { path: { node: n.node } } })
async function act(title: string, text: string, action: string, work: () => Promise<unknown>, done: string) {
	if ((await confirmAction({ title, text, action })) === undefined) return
	await attempt(async () => {
		await work()
		return done
	})
	refresh()
}
const drain = (n: Node) => act(c.drain_title(plain(n.node)), c.drain_means(count(n.clients)), c.drain, () => unwrap(lacewing.POST('/nodes/{node}/drain', path(n))), c.draining_begun)
const back = (n: Node) => act(c.back_title(plain(n.node)), c.back_means, c.back, () => unwrap(lacewing.DELETE('/nodes/{node}/drain', path(n))), c.taken_back)
const remove = (n: Node) =>
	n.running
		? act(c.leave_title(plain(n.node)), c.leave_means, c.leave, () => unwrap(lacewing.POST('/nodes/{node}/leave', path(n))), c.left)
		: act(c.dismiss_title(plain(n.node)), c.dismiss_means, c.dismiss, () => unwrap(lacewing.POST('/nodes/{node}/leave', path(n))), c.left)

const columns: Column<Node>[] = [
	{ id: 'node', head: t.clients.node },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'clients', head: t.menu.clients, text: (n) => count(n.clients), numeric: true },
	{ id: 'sessions', head: c.sessions, text: (n) => count(n.sessions), numeric: true, from: 'l' },
	{ id: 'in', head: t.clients.in, text: (n) => rate(n.in), numeric: true, from: 'm' },
	{ id: 'out', head: t.clients.out, text: (n) => rate(n.out), numeric: true, from: 'm' },
	{ id: 'processor', head: c.processor, text: (n) => share(n.processor), numeric: true, from: 'm' },
	{ id: 'memory', head: c.memory, about: c.about.memory, numeric: true, from: 'm' },
	{ id: 'sync_time', head: c.sync, about: c.about.sync, numeric: true, from: 'm' },
	{ id: 'disk', head: c.disk, about: c.about.disk, numeric: true, from: 'l' },
	{ id: 'release', head: c.release, text: (n) => n.release ?? '–', from: 'l' },
	{ id: 'uptime', head: c.uptime, text: (n) => span(n.uptime), numeric: true, from: 'l' },
	{ id: 'do', head: '', numeric: true },
]
const homeColumns: Column<Home>[] = [
	{ id: 'owner', head: c.home, about: c.about.home },
	{ id: 'host', head: c.host, about: c.about.host },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'copies', head: c.copies, about: c.about.copies, wraps: true },
]
const stopColumns: Column<Node>[] = [
	{ id: 'node', head: t.clients.node },
	{ id: 'safe', head: c.safe_to_stop, about: c.about.safe_to_stop, wraps: true },
]
</script>

<template>
	<h1 class="unseen">{{ t.menu.cluster }}</h1>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<p v-if="data && !data.majority" class="critical" role="alert">■ {{ replicated ? c.no_majority_replicated : c.no_majority }}</p>
	<Table :label="t.menu.cluster" :columns="columns" :rows="nodes" :by="(n) => n.node">
		<template #node="{ row }"><Name :text="row.node" /></template>
		<template #state="{ row }">
			<span v-if="!row.running" class="critical">■ {{ c.down_node }}</span>
			<span v-else-if="row.disk_fault" class="critical">■ {{ row.disk_fault }}</span>
			<span v-else-if="row.draining" class="warning">▲ {{ c.draining }}</span>
			<span v-else>✓ {{ row.leader ? c.leader : c.running }}</span>
			<span v-if="row.self" class="quiet"> · {{ c.self }}</span>
			<span v-if="row.note" class="quiet"> · {{ row.note }}</span>
		</template>
		<template #memory="{ row }">
			<span :class="{ warning: row.memory && row.memory_limit && row.memory > 0.9 * row.memory_limit }" :title="row.memory_limit ? t.client.of(bytes(row.memory), bytes(row.memory_limit)) : undefined">{{ bytes(row.memory) }}</span>
		</template>
		<template #sync_time="{ row }">
			<span v-if="row.durability && row.durability !== 'fsync'" class="quiet">{{ c.durabilities[row.durability] }}</span>
			<span v-else :class="{ warning: (row.sync_time ?? 0) >= slow }">{{ (row.sync_time ?? 0) >= slow ? '▲ ' : '' }}{{ millis(row.sync_time) }}</span>
		</template>
		<template #disk="{ row }">
			<span :class="{ warning: full(row) }">{{ full(row) ? '▲ ' : '' }}{{ bytes(row.disk_used) }}{{ row.disk_free === undefined ? '' : ` / ${bytes(row.disk_free)}` }}</span>
		</template>
		<template #do="{ row }">
			<template v-if="(nodes?.length ?? 0) > 1">
				<button v-if="row.running && !row.draining" type="button" class="plain" @click="drain(row)">{{ c.drain }} …</button>
				<button v-if="row.draining" type="button" class="plain" @click="back(row)">{{ c.back }} …</button>
				<button type="button" class="plain" @click="remove(row)">{{ row.running ? c.leave : c.dismiss }} …</button>
			</template>
		</template>
	</Table>
	<section v-if="replication">
		<h2>{{ c.replication }}</h2>
		<p v-if="!replicated" class="quiet">{{ c.not_replicated }}</p>
		<template v-else>
			<p class="quiet">{{ c.wanted_copies(replication.copies) }}</p>
			<Table :label="c.replication" :columns="homeColumns" :rows="replication.homes" :by="(h) => h.id">
				<template #owner="{ row }"><Name :text="row.owner" /></template>
				<template #host="{ row }">
					<Name v-if="row.host" :text="row.host" />
					<span v-else class="quiet">–</span>
				</template>
				<template #state="{ row }">
					<span v-if="row.state === 'down'" class="critical">■ {{ c.home_states.down }}</span>
					<span v-else-if="row.state !== 'serving'" class="warning">▲ {{ c.home_states[row.state] }}</span>
					<span v-else>✓ {{ c.home_states.serving }}</span>
					<span v-if="row.under_replicated" class="warning"> · ▲ {{ c.under_replicated }}</span>
				</template>
				<template #copies="{ row }">
					<div v-for="(copy, i) in row.copies" :key="i">
						<Name :text="copy.node" />
						<span class="quiet">{{ copy.rack ? ` · ${plain(copy.rack)}` : '' }} · {{ c.copy_roles[copy.role] }}</span>
						<span v-if="!copy.up" class="critical"> · ■ {{ c.unreachable }}</span>
						<template v-if="copy.lag !== undefined && copy.role !== 'leader'"> · {{ c.lag(count(copy.lag)) }}</template>
					</div>
				</template>
			</Table>
		</template>
	</section>
	<section v-if="replicated && judged?.length">
		<h2>{{ c.maintenance }}</h2>
		<Table :label="c.maintenance" :columns="stopColumns" :rows="judged" :by="(n) => n.node">
			<template #node="{ row }"><Name :text="row.node" /></template>
			<template #safe="{ row }">
				<span v-if="row.safe_to_stop">✓ {{ c.safe }}</span>
				<template v-else>
					<span class="warning">▲ {{ c.unsafe }}</span>
					<span v-for="reason in row.reasons" :key="reason" class="quiet" lang="en"> · {{ reason }}</span>
				</template>
			</template>
		</Table>
	</section>
	<section v-if="linked.length">
		<h2>{{ c.links }}</h2>
		<div class="rows" tabindex="0" role="region" :aria-label="c.links">
			<table class="links">
				<thead>
					<tr>
						<th scope="col">{{ c.from_to }}</th>
						<th v-for="n in nodes" :key="n.node" scope="col"><Name :text="n.node" /></th>
					</tr>
				</thead>
				<tbody>
					<tr v-for="from in linked" :key="from.node">
						<th scope="row"><Name :text="from.node" /></th>
						<td v-for="n in nodes" :key="n.node">
							<span v-if="from.node === n.node || !link(from, n.node)" class="quiet">·</span>
							<span v-else-if="!link(from, n.node)!.up" class="critical">■ {{ c.down }}</span>
							<span v-else>✓ {{ c.up }}</span>
							<template v-if="link(from, n.node)?.queue"> · {{ c.waiting(count(link(from, n.node)!.queue)) }}</template>
						</td>
					</tr>
				</tbody>
			</table>
		</div>
	</section>
	<p class="foot"><a :href="to('history')">{{ t.menu.history }}</a></p>
</template>

<style>
.links { width: auto; }
.links th, .links td { padding-inline-end: 24px; }
</style>
