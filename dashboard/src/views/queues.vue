<script setup lang="ts">
// The longest client queues and the shared subscription queues, with their trends.
import { computed } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import Clients from '../parts/Clients.vue'
import Table, { type Column } from '../ui/Table.vue'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Page from '../ui/Page.vue'

const by = parameter<Schemas['ClientFigure']>('by', 'queue')
const clients = poll((signal) => unwrap(lacewing.GET('/top/clients', { params: { query: { by: by.value, limit: 50 } }, signal })), 5, [by])
const groups = poll((signal) => unwrap(lacewing.GET('/groups', { params: { query: { limit: 50 } }, signal })), 5)
const error = computed(() => clients.error.value || groups.error.value)

const columns: Column<Schemas['Group']>[] = [
	{ id: 'group', head: t.queues.group, name: (g) => g.group },
	{ id: 'filter', head: t.queues.filter, name: (g) => g.filter },
	{ id: 'members', head: t.queues.members, about: t.queues.members_about, numeric: true },
	{ id: 'queue', head: t.queues.members_queue, about: t.queues.members_queue_about, text: (g) => count(g.queue), numeric: true },
]
</script>

<template>
	<Page :title="t.menu.queues" :about="t.about.queues" :error="error">
		<Card :title="t.queues.clients" flush>
			<Clients
				:label="t.queues.clients"
				:names="['client_id', 'state', 'queue', 'trend', 'age', 'ack_time', 'dropped', 'out', 'node']"
				:rows="clients.data.value?.items"
				:sort="by"
				icon="layers"
				:none="by === 'queue' || by === 'age' ? t.queues.none : t.queues.all_zero"
				@update:sort="by = $event as Schemas['ClientFigure']"
			>
				<template #empty><button v-if="by !== 'queue'" type="button" @click="by = 'queue'">{{ t.queues.clients }}</button></template>
			</Clients>
		</Card>
		<Card :title="t.queues.groups" flush>
			<Table :label="t.queues.groups" :columns="columns" :rows="groups.data.value?.items" :by="(g) => g.group + '\n' + g.filter" :none="t.queues.no_groups">
				<template #members="{ row }"><Badge :tone="row.online ? 'good' : 'critical'">{{ count(row.online) }} / {{ count(row.members) }}</Badge></template>
			</Table>
		</Card>
	</Page>
</template>
