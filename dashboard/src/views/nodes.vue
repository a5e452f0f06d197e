<script setup lang="ts">
// The cluster's nodes, the copies of their sessions and the links between them, with actions to drain or remove a node.
import { computed } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { cluster } from '../cluster'
import { bytes, count, millis, plain } from '../format'
import Name from '../ui/Name.vue'
import Table, { type Column } from '../ui/Table.vue'
import { can } from '../login'
import NodeTable from '../parts/NodeTable.vue'
import { to } from '../route'
import { ask } from '../feedback'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

type Node = Schemas['NodeState']
type Home = Schemas['Home']
type Link = Partial<Schemas['Link']> & { from: string }
const c = t.cluster
const { data, error, refresh } = cluster().nodes
const nodes = computed(() => data.value?.items)
/** Returns the links of a node. It closes its link to a node that is down, and then no longer reports it. */
function linksOf(n: Node): Link[] {
	const closed = n.running ? nodes.value!.filter((other) => !other.running && !n.links?.some((l) => l.node === other.node)) : []
	return [...(n.links ?? []), ...closed.map(({ node }) => ({ node, up: false }))].map((l) => ({ ...l, from: n.node }))
}
const links = computed(() => nodes.value?.flatMap(linksOf) ?? [])
const replication = computed(() => ((nodes.value?.length ?? 0) > 1 ? data.value?.replication : undefined))
const replicated = computed(() => !!replication.value && (replication.value.copies > 1 || replication.value.homes.some((h) => h.copies.length > 1)))

const slow = 100 // milliseconds; clients notice a slower disk sync
const full = (n: Node) => n.disk_free !== undefined && n.disk_free < 1e9
const path = (n: Node) => ({ params: { path: { node: n.node } } })
const act = (title: string, text: string, action: string, work: () => Promise<unknown>, done: string) => ask({ title, text, action, danger: action !== c.back, run: () => work().then(refresh).then(() => done) })
const serves = (n: Node) => n.running && !n.draining && (n.state ?? 'serving') === 'serving'
const drain = (n: Node) =>
	n.tiebreaker || nodes.value?.some((other) => other.node !== n.node && serves(other))
		? act(c.drain_title(plain(n.node)), n.tiebreaker ? c.drain_tiebreaker : c.drain_means(count(n.clients)), c.drain, () => unwrap(lacewing.POST('/nodes/{node}/drain', path(n))), c.draining_begun)
		: act(c.drain_title(plain(n.node)), c.drain_last, c.drain_anyway, () => unwrap(lacewing.POST('/nodes/{node}/drain/force', path(n))), c.drained_last)
const endDrain = (n: Node) => unwrap(lacewing.DELETE('/nodes/{node}/drain', path(n)))
const back = (n: Node) =>
	n.tiebreaker
		? act(c.back_tiebreaker_title(plain(n.node)), c.back_tiebreaker, c.back, () => endDrain(n), c.back_tiebreaker)
		: act(c.back_title(plain(n.node)), c.back_means, c.back, () => endDrain(n), c.taken_back)
const costOfRemoval = () => (nodes.value?.length === 3 ? [replicated.value && c.ends_replication, c.two_remain].filter(Boolean).join(' ') : '')
const remove = (n: Node) =>
	n.running
		? act(c.leave_title(plain(n.node)), `${c.leave_means} ${costOfRemoval()}`, c.leave, () => unwrap(lacewing.POST('/nodes/{node}/leave', path(n))), c.left)
		: act(c.dismiss_title(plain(n.node)), `${c.dismiss_means} ${costOfRemoval()}`, c.dismiss, () => unwrap(lacewing.POST('/nodes/{node}/leave', path(n))), c.left)

const storage: Column<Node>[] = [
	{ id: 'node', head: t.clients.node, name: (n) => n.node },
	{ id: 'sessions', head: c.sessions, text: (n) => count(n.sessions), numeric: true, from: 'm' },
	{ id: 'used', head: c.disk_used, text: (n) => bytes(n.disk_used), numeric: true, from: 'm' },
	{ id: 'pages', head: c.disk_pages, about: c.about.disk_pages, text: (n) => bytes(n.disk_pages), numeric: true, from: 'l' },
	{ id: 'other', head: c.disk_other, about: c.about.disk_other, text: (n) => bytes(n.disk_reserved === undefined ? undefined : n.disk_reserved + (n.disk_copies ?? 0)), numeric: true, from: 'l' },
	{ id: 'free', head: c.disk_free, numeric: true },
	{ id: 'sync', head: c.sync, about: c.about.sync, numeric: true },
]
const network: Column<Link>[] = [
	{ id: 'from', head: c.link_from, name: (l) => l.from },
	{ id: 'to', head: c.link_to, name: (l) => l.node },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'trip', head: c.round_trip, text: (l) => millis(l.round_trip), numeric: true, from: 'm' },
	{ id: 'sent', head: c.sent_rate, text: (l) => bytes(l.sent), numeric: true, from: 'l' },
	{ id: 'age', head: c.queue_age, text: (l) => millis(l.queue_age), numeric: true, from: 'm' },
	{ id: 'clock', head: c.clock_offset, text: (l) => offset(l.clock_offset), numeric: true, from: 'l' },
]
const offset = (ms?: number) => (ms !== undefined && ms < 0 ? '−' + millis(-ms) : millis(ms))
const homes: Column<Home>[] = [
	{ id: 'owner', head: c.home, about: c.about.home, name: (h) => h.owner },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'host', head: c.host, about: c.about.host, name: (h) => h.host, from: 'l' },
	{ id: 'copies', head: c.copies, about: c.about.copies, from: 'm' },
	{ id: 'safe', head: c.safe_to_stop, about: c.about.safe_to_stop, wraps: true },
	{ id: 'room', head: c.room_for_loss, about: c.about.room_for_loss, wraps: true },
]
const ownerOf = (home: Home) => nodes.value?.find((n) => n.node === home.owner)
</script>

<template>
	<Page :title="t.menu.nodes" :about="t.about.nodes" :error="error">
		<template #actions><a class="button" :href="to('metrics', '', { by: 'node' })">{{ c.compare }}</a></template>
		<Notice v-if="data && !data.majority" tone="critical">{{ replicated ? c.no_majority_replicated : c.no_majority }}</Notice>
		<Card flush>
			<NodeTable>
				<template v-if="can('operator') && (nodes?.length ?? 0) > 1" #actions="{ row }">
					<button v-if="row.running && !row.draining" type="button" class="plain" @click="drain(row)">{{ c.drain }}</button>
					<button v-if="row.draining" type="button" class="plain" @click="back(row)">{{ c.back }}</button>
					<button v-if="can('admin') && (row.drained || !row.running)" type="button" class="plain danger" @click="remove(row)">{{ row.running ? c.leave : c.dismiss }}</button>
				</template>
			</NodeTable>
		</Card>
		<Card :title="c.storage" flush>
			<Table :label="c.storage" :columns="storage" :rows="nodes" :by="(n) => n.node">
				<template #free="{ row }"><Badge v-if="full(row)" tone="warning">{{ bytes(row.disk_free) }}</Badge><template v-else>{{ bytes(row.disk_free) }}</template></template>
				<template #sync="{ row }">
					<span v-if="row.durability && row.durability !== 'fsync'" class="quiet">{{ c.durabilities[row.durability] }}</span>
					<Badge v-else-if="(row.sync_time ?? 0) >= slow" tone="warning">{{ millis(row.sync_time) }}</Badge>
					<template v-else>{{ millis(row.sync_time) }}</template>
				</template>
			</Table>
		</Card>
		<Card v-if="links.length" :title="c.links" flush>
			<Table :label="c.links" :columns="network" :rows="links" :by="(l) => String(links.indexOf(l))">
				<template #state="{ row }">
					<Badge :tone="row.up ? 'good' : 'critical'">{{ row.up ? c.up : c.down }}</Badge>
					<span v-if="row.queue" class="quiet small spaced">{{ c.waiting(count(row.queue)) }}</span>
				</template>
			</Table>
		</Card>
		<Card v-if="nodes" :title="c.replication" flush>
			<template v-if="replicated" #actions><span class="quiet">{{ c.wanted_copies(replication!.copies) }}</span></template>
			<Empty v-if="!replicated" :text="c.not_replicated" />
			<Table v-else :label="c.replication" :columns="homes" :rows="replication!.homes" :by="(h) => h.id">
				<template #state="{ row }">
					<Badge :tone="row.state === 'serving' ? 'good' : row.state === 'down' ? 'critical' : 'warning'">{{ c.home_states[row.state] }}</Badge>
					{{ ' ' }}<Badge v-if="row.under_replicated" tone="warning">{{ c.under_replicated }}</Badge>
				</template>
				<template #copies="{ row }">
					<div v-for="(copy, i) in row.copies" :key="i">
						<Name :text="copy.node" />
						<span class="quiet small spaced">{{ [copy.rack && plain(copy.rack), c.copy_roles[copy.role], copy.lag && c.lag(count(copy.lag))].filter(Boolean).join(' · ') }} </span>
						<Badge v-if="!copy.up" tone="critical">{{ c.unreachable }}</Badge>
					</div>
				</template>
				<template #safe="{ row }">
					<span v-if="ownerOf(row)?.safe_to_stop === undefined" class="quiet">–</span>
					<Badge v-else :tone="ownerOf(row)!.safe_to_stop ? 'good' : 'warning'">{{ ownerOf(row)!.safe_to_stop ? c.safe : c.unsafe }}</Badge>
					<p v-for="reason in ownerOf(row)?.reasons" :key="reason" class="quiet small" lang="en">{{ reason }}</p>
				</template>
				<template #room="{ row }">
					<span v-if="!ownerOf(row)?.shortages" class="quiet">–</span>
					<Badge v-else :tone="ownerOf(row)!.shortages!.length ? 'warning' : 'good'">{{ ownerOf(row)!.shortages!.length ? c.lacks_room : c.has_room }}</Badge>
					<p v-for="shortage in ownerOf(row)?.shortages" :key="shortage" class="quiet small" lang="en">{{ shortage }}</p>
				</template>
			</Table>
		</Card>
	</Page>
</template>
