<script setup lang="ts">
// The client event log, newest first. Older events are loaded on request.
import { computed, ref } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count, moment } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { attempt } from '../feedback'
import { t } from '../texts'
import Name from './Name.vue'
import Table, { type Column } from './Table.vue'

type Event = Schemas['Event']
const props = defineProps<{ client?: string; username?: string; kind?: Schemas['EventKind']; label: string; page?: number }>()

const page = props.page ?? 50
const query = (before?: string) => ({ params: { query: { client_id: props.client, username: props.username, kind: props.kind, before, limit: page } } })
const older = ref<Event[]>([])
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/events', { ...query(), signal })), 5, [() => [props.client, props.username, props.kind].join('\n')])
defineExpose({ refresh })
const rows = computed(() => data.value && [...data.value.items, ...older.value.filter((e) => e.at < (data.value!.items.at(-1)?.at ?? ''))])
const over = ref(false)
const more = () =>
	attempt(async () => {
		const { items } = await unwrap(lacewing.GET('/events', query(rows.value?.at(-1)?.at)))
		older.value = [...older.value, ...items]
		over.value = items.length < page
	})

const bad = new Set(['refused_login', 'refused_publish', 'refused_subscribe', 'dropped'])
const columns = computed(() =>
	(
		[
			{ id: 'at', head: t.events.at, text: (e) => moment(e.at) },
			{ id: 'kind', head: t.events.what, wraps: true },
			{ id: 'client_id', head: t.clients.client },
			{ id: 'why', head: t.events.why, wraps: true },
			{ id: 'address', head: t.clients.address, text: (e) => e.address ?? '–', from: 'l' },
			{ id: 'node', head: t.clients.node, from: 'l' },
		] as Column<Event>[]
	).filter(({ id }) => id !== 'client_id' || props.client === undefined),
)
</script>

<template>
	<p v-if="error" class="warning">▲ {{ t.common.stale(error) }}</p>
	<Table :label="label" :columns="columns" :rows="rows" :by="(e) => e.at + e.node + e.client_id + e.kind + e.topic" :none="t.events.none">
		<template #kind="{ row }">
			<span :class="{ warning: bad.has(row.kind) }">{{ bad.has(row.kind) ? '▲ ' : '' }}{{ t.events.kinds[row.kind] }}</span>
			<template v-if="row.count > 1"> × {{ count(row.count) }}</template>
		</template>
		<template #client_id="{ row }">
			<a :href="to('client', row.client_id)"><Name :text="row.client_id" /></a>
		</template>
		<template #why="{ row }">
			<Name v-if="row.topic" :text="row.topic" />
			{{ [row.by && t.events.by[row.by], row.reason, row.reason_code && `0x${row.reason_code.toString(16)}`].filter(Boolean).join(' · ') }}
		</template>
		<template #node="{ row }"><Name :text="row.node" /></template>
	</Table>
	<p v-if="rows && rows.length >= page && !over" class="foot"><button type="button" @click="more">{{ t.events.older }}</button></p>
	<p v-else-if="data?.since" class="quiet foot">{{ t.events.since(moment(data.since)) }}</p>
</template>
