<script setup lang="ts">
// Connectors with their health and queues.
import { count, plain, rate } from '../format'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Icon, { type IconName } from '../ui/Icon.vue'
import Table, { type Column } from '../ui/Table.vue'
import { pageOf, tones, type Connector } from './connectors'

const props = defineProps<{ rows?: Connector[]; label: string; none: string; icon?: IconName; /** Shows fewer columns. */ brief?: boolean }>()
const c = t.connectors
const all: Column<Connector>[] = [
	{ id: 'name', head: t.common.name, name: (r) => r.name, link: pageOf },
	{ id: 'kind', head: t.access.what, text: (r) => c.kinds[r.kind], from: 'm' },
	{ id: 'state', head: t.clients.state },
	{ id: 'address', head: t.clients.address, name: (r) => r.address, from: 'l' },
	{ id: 'out', head: c.out, text: (r) => rate(r.out), numeric: true, from: 'm' },
	{ id: 'queue', head: c.queue, text: (r) => count(r.queue), numeric: true },
	{ id: 'dead', head: c.tabs.dead_letters, numeric: true, from: 'm' },
	{ id: 'dropped', head: c.dropped, text: (r) => count(r.dropped), numeric: true, from: 'm' },
]
const columns = all.filter(({ id }) => (props.brief ? id !== 'address' && id !== 'dropped' : id !== 'kind'))
</script>

<template>
	<Table :label="label" :columns="columns" :rows="rows" :by="(r) => r.kind + r.name" :none="none" :icon="icon">
		<template #state="{ row }">
			<Badge :tone="tones[row.state]" :title="row.state === 'away' && row.error ? plain(row.error) : undefined">{{ c.states[row.state] }}</Badge>
			<p v-if="row.dead_letters" class="warning small phone">{{ c.tabs.dead_letters }}: {{ count(row.dead_letters) }}</p>
			<p v-if="row.dropped" class="warning small phone">{{ c.dropped }}: {{ count(row.dropped) }}</p>
		</template>
		<template #dead="{ row }">
			<a v-if="row.dead_letters" class="warning" :href="pageOf(row, 'dead_letters')"><Icon name="warning" /> {{ count(row.dead_letters) }}</a>
			<span v-else class="quiet">0</span>
		</template>
		<template #empty><slot /></template>
	</Table>
</template>
