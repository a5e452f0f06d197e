<script setup lang="ts">
// The page of a bridge, web hook or sink: its state on each node, its dead letters, and its settings in the default slot.
import { computed } from 'vue'
import { lacewing, unwrap } from '../api'
import { ask, attempt } from '../feedback'
import { count, moment, plain, rate, sentence, since } from '../format'
import { can } from '../login'
import { parameter, type ViewName } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Segments from '../ui/Segments.vue'
import Table, { type Column } from '../ui/Table.vue'
import { pollConnectors, tabsFor, tones, type Kind, type OnNode, type Tab } from './connectors'
import DeadLetters from './DeadLetters.vue'

const props = defineProps<{ kind: Kind; name: string; parent: ViewName; about?: string; /** Whether the user may see the settings. */ settings: boolean }>()
const c = t.connectors
const { data, error, refresh } = pollConnectors(2)
const one = computed(() => data.value?.find(({ kind, name }) => kind === props.kind && name === props.name))
const active = computed(() => one.value?.nodes.some((n) => n.state !== 'removed') ?? false)
const blocked = computed(() => one.value?.nodes.some((n) => n.blocked && n.queue))

const available = tabsFor(props.settings)
const tab = parameter<Tab>('tab', 'status', available)
const tabs = computed(() => Object.fromEntries(available.map((id) => [id, c.tabs[id] + (id === 'dead_letters' && one.value?.dead_letters ? ` (${count(one.value.dead_letters)})` : '')])))

async function steer(action: 'start' | 'stop' | 'purge' | 'skip') {
	await unwrap(lacewing.POST('/connectors/{kind}/{name}/actions', { params: { path: { kind: props.kind, name: props.name } }, body: { action } }))
	await refresh()
	return c.done[action](props.name)
}
const confirm = (action: 'stop' | 'purge' | 'skip') => ask({ title: c.confirm[action](props.name), text: c.means[action], action: c[action], danger: true, run: () => steer(action) })

const tiles = computed((): Fact[] => {
	const { out, sent, queue, dead_letters, dropped, nodes, in: received } = one.value!
	const oldest = nodes.flatMap((n) => n.oldest ?? []).sort()[0]
	return [
		{ name: c.out, value: rate(out), note: t.client.in_total(count(sent)) },
		...(props.kind === 'bridge' ? [{ name: c.in, value: rate(received) }] : []),
		{ name: c.queue, value: count(queue), note: oldest && `${c.oldest}: ${since(oldest)}` },
		{ name: c.tabs.dead_letters, value: count(dead_letters), bad: dead_letters > 0 },
		{ name: c.dropped, value: count(dropped), bad: dropped > 0 },
	]
})
const columns: Column<OnNode>[] = [
	{ id: 'node', head: t.clients.node, name: (n) => n.node },
	{ id: 'state', head: t.clients.state },
	{ id: 'out', head: c.out, text: (n) => rate(n.out), numeric: true, from: 'm' },
	{ id: 'queue', head: c.queue, text: (n) => count(n.queue), numeric: true, from: 'm' },
	...(props.kind === 'bridge' ? [{ id: 'late', head: c.late, about: c.late_about, text: (n: OnNode) => count(n.late), numeric: true, from: 'l' as const }] : []),
	...(props.kind === 'sink' ? [{ id: 'ignored', head: c.ignored, about: c.ignored_about, text: (n: OnNode) => count(n.ignored ?? 0), numeric: true, from: 'l' as const }] : []),
	{ id: 'error', head: c.last_error, text: (n) => (n.error ? `${moment(n.error_at)} · ${plain(n.error)}` : '–'), wraps: true, from: 'm' },
]
</script>

<template>
	<Page :name="name" :parent="parent" :about="about ?? one?.address" :error="error">
		<template #status><Badge v-if="one" :tone="tones[one.state]">{{ c.states[one.state] }}</Badge></template>
		<template v-if="can('admin')" #actions>
			<template v-if="one">
				<button v-if="one.queue" type="button" @click="confirm('purge')">{{ c.purge }}</button>
				<button v-if="one.state === 'stopped'" type="button" @click="attempt(() => steer('start'))">{{ c.start }}</button>
				<button v-else-if="one.state !== 'removed'" type="button" @click="confirm('stop')">{{ c.stop }}</button>
			</template>
			<slot name="actions" :active="active" />
		</template>
		<Notice v-if="(one?.state === 'away' || blocked) && one?.error" :tone="one.state === 'away' ? 'critical' : 'warning'">
			{{ sentence(plain(one.error)) }}
			<template v-if="can('admin') && blocked" #actions><button type="button" @click="confirm('skip')">{{ c.skip }}</button></template>
		</Notice>
		<slot name="notices" :leftover="!active && !!one?.queue" :nodes="one?.nodes ?? []" />
		<Segments v-model="tab" :label="name" :choices="tabs" tabs />
		<slot v-if="tab === 'settings'" :active="active" />
		<Card v-else-if="!one" flush><Empty icon="exchange" :text="data ? c.not_running : t.common.loading" /></Card>
		<DeadLetters v-else-if="tab === 'dead_letters'" :kind="kind" :name="name" @changed="refresh" />
		<template v-else>
			<Facts :facts="tiles" tiles />
			<Card :title="t.menu.nodes" flush>
				<Table :label="t.menu.nodes" :columns="columns" :rows="one.nodes" :by="(n) => n.node">
					<template #state="{ row }"><Badge :tone="tones[row.state]">{{ c.states[row.state] }}</Badge></template>
				</Table>
			</Card>
		</template>
	</Page>
</template>
