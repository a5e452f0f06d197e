<script setup lang="ts">
// The client event log, newest first. Repeated problems share one row, and older events are loaded on request.
import { computed, ref, shallowRef } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { attempt } from '../feedback'
import { count, moment, plain } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Badge, { type Tone } from '../ui/Badge.vue'
import Name from '../ui/Name.vue'
import Table, { type Column } from '../ui/Table.vue'

type Event = Schemas['Event']
type Row = Event & { key: string; topics: Set<string>; clients: Set<string> }
const props = defineProps<{ client?: string; username?: string; connector?: string; topic?: string; kind?: Schemas['EventKind']; before?: string; /** Rows shown at first. */ size: number }>()

const fetched = 300 // events per request; they may collapse into far fewer rows
const load = (before?: string, signal?: AbortSignal) => unwrap(lacewing.GET('/events', { params: { query: { client_id: props.client, username: props.username, connector: props.connector, topic: props.topic, kind: props.kind, before, limit: fetched } }, signal }))
const { data, error, refresh } = poll((signal) => load(props.before, signal))
defineExpose({ refresh })

// Once older events are loaded, the list stops following new ones, which would leave a gap between the two.
const frozen = shallowRef<Event[]>()
const exhausted = ref(false)
const events = computed(() => frozen.value ?? data.value?.items)

const tones: Record<Event['kind'], Tone> = { connected: 'good', disconnected: 'off', session_ended: 'off', taken_over: 'warning', kicked: 'info', refused_login: 'warning', refused_publish: 'warning', refused_subscribe: 'warning', subscription_resumed: 'good', dropped: 'critical', slow: 'warning' }
const rows = computed(() => {
	if (!events.value) return undefined
	const merged = new Map<string, Row>()
	for (const e of events.value) {
		const repeats = e.kind === 'dropped' || e.kind === 'slow' || e.kind === 'subscription_resumed' || e.kind.startsWith('refused')
		const key = [e.kind, (e.kind === 'refused_login' && e.username) || e.client_id, e.connector, e.kind === 'slow' || e.reason, repeats || e.at + e.node].join('\n')
		const row = merged.get(key) ?? { ...e, key, count: 0, topics: new Set(), clients: new Set() }
		merged.set(key, row)
		row.count += e.count
		if ((e.duration ?? 0) > (row.duration ?? 0)) Object.assign(row, { duration: e.duration, reason: e.reason, topic: e.topic })
		row.first = e.first ?? e.at
		row.clients.add(e.client_id)
		if (e.topic) row.topics.add(e.topic)
	}
	return [...merged.values()]
})

const shown = ref(props.size)
const loadable = computed(() => data.value?.items.length === fetched && !exhausted.value)
const more = () =>
	attempt(async () => {
		shown.value += props.size
		if (shown.value <= rows.value!.length || !loadable.value) return
		const { items } = await load(events.value!.at(-1)!.at)
		frozen.value = [...events.value!, ...items]
		exhausted.value = items.length < fetched
	})

const reasonOf = (row: Row) => [row.by && t.events.by[row.by], row.kind === 'refused_login' && row.username && `${t.clients.username}: ${plain(row.username)}`, row.reason, row.reason_code && `0x${row.reason_code.toString(16)}`].filter(Boolean).join(' · ')

const all: Column<Row>[] = [
	{ id: 'at', head: t.events.at, text: (e) => moment(e.at), from: 'm' },
	{ id: 'kind', head: t.events.what },
	{ id: 'client_id', head: t.events.who, wraps: true },
	{ id: 'why', head: t.events.why, wraps: true, from: props.client === undefined ? 'm' : undefined },
	{ id: 'address', head: t.clients.address, text: (e) => e.address ?? '–', from: 'l' },
	{ id: 'node', head: t.clients.node, text: (e) => e.node, from: 'l' },
]
const columns = all.filter(({ id }) => props.client === undefined || (id !== 'client_id' && id !== 'node'))
</script>

<template>
	<Table :label="t.menu.events" :columns="columns" :rows="error ? (rows ?? []) : rows?.slice(0, shown)" :by="(e) => e.key" :none="error || (before ? t.events.none_before : kind ? t.events.no_match : t.events.none)" :icon="client === undefined ? 'activity' : undefined">
		<template #kind="{ row }">
			<Badge :tone="tones[row.kind]" :title="row.count > 1 ? t.events.first(moment(row.first)) : undefined">{{ t.events.kinds[row.kind] }}{{ row.count > 1 ? ` ×${count(row.count)}` : '' }}</Badge>
			<time class="on-phone quiet small" :datetime="row.at">{{ moment(row.at) }}</time>
		</template>
		<template #client_id="{ row }">
			<a v-if="row.connector" :href="to('events', '', { connector: row.connector })"><Name :text="row.connector" /></a>
			<a v-else :href="to('client', row.client_id)"><Name :text="row.client_id" /></a>
			<span v-if="row.clients.size > 1" class="quiet spaced">{{ t.events.others(count(row.clients.size - 1)) }}</span>
			<span class="on-phone quiet small"><Name v-if="row.topic" :text="row.topic" /> {{ reasonOf(row) }}</span>
		</template>
		<template #why="{ row }">
			<template v-if="row.topic"><Name :text="row.topic" />{{ row.topics.size > 1 ? ` ${t.events.others(count(row.topics.size - 1))} · ` : ' · ' }}</template>
			<span class="quiet">{{ reasonOf(row) }}</span>
		</template>
	</Table>
	<div v-if="rows && (rows.length > shown || loadable)" class="foot"><button type="button" class="plain" @click="more">{{ t.events.older }}</button></div>
	<p v-else-if="data?.since && rows?.length" class="foot quiet small">{{ t.events.since(moment(data.since)) }}</p>
</template>

<style>
/* A phone has no room for the columns of the time and the reason, so they become second lines. */
.on-phone { display: none; }
@media (max-width: 639px) { .on-phone { display: block; } }
</style>
