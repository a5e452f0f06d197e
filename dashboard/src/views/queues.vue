<script setup lang="ts">
// The longest client queues and the shared subscription queues, with their trends.
import { computed } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { trend } from '../columns'
import { count, rate, span } from '../format'
import Clients from '../parts/Clients.vue'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { refine, route } from '../route'
import { t } from '../texts'

const by = computed(() => (route.value.query.by ?? 'queue') as Schemas['ClientFigure'])
const clients = poll((signal) => unwrap(lacewing.GET('/top/clients', { params: { query: { by: by.value, limit: 50 } }, signal })), 5, [by])
const groups = poll((signal) => unwrap(lacewing.GET('/groups', { params: { query: { limit: 50 } }, signal })), 5)
const error = computed(() => clients.error.value || groups.error.value)

const c = t.clients
const columns: Column<Schemas['Group']>[] = [
	{ id: 'group', head: t.queues.group },
	{ id: 'filter', head: t.queues.filter },
	{ id: 'members', head: t.queues.members, about: t.queues.members_about, numeric: true },
	{ id: 'queue', head: c.queue, text: (g) => count(g.queue), numeric: true },
	{ id: 'trend', head: c.trend, text: trend, from: 'm' },
	{ id: 'age', head: c.age, about: c.about.age, text: (g) => span(g.age), numeric: true, from: 'm' },
	{ id: 'out', head: c.out, about: c.about.out, text: (g) => rate(g.out), numeric: true, from: 'm' },
]
</script>

<template>
	<p v-if="error" class="warning" role="alert">▲ {{ t.common.stale(error) }}</p>
	<h1>{{ t.queues.clients }}</h1>
	<Clients
		:label="t.queues.clients"
		:names="['client_id', 'queue', 'trend', 'age', 'ack_time', 'dropped', 'out', 'state', 'username', 'node']"
		:rows="clients.data.value?.items"
		:sort="by"
		:none="by === 'queue' || by === 'age' ? t.queues.none : t.queues.all_zero"
		@sort="refine({ by: $event })"
	/>
	<section>
		<h1>{{ t.queues.groups }}</h1>
		<Table :label="t.queues.groups" :columns="columns" :rows="groups.data.value?.items" :by="(g) => g.group + '\n' + g.filter" :none="t.queues.no_groups">
			<template #group="{ row }"><Name :text="row.group" /></template>
			<template #filter="{ row }"><Name :text="row.filter" /></template>
			<template #members="{ row }">
				<span :class="{ critical: !row.online }">{{ row.online ? '' : '■ ' }}{{ count(row.online) }} / {{ count(row.members) }}</span>
			</template>
		</Table>
	</section>
</template>
