<script setup lang="ts">
// A table of clients with links to their pages. If `chosen` is bound, each row has a checkbox.
import { columns, full, type Client } from '../columns'
import { count } from '../format'
import { to } from '../route'
import { t } from '../texts'
import Name from './Name.vue'
import Table from './Table.vue'

const props = defineProps<{ label: string; names: string[]; rows?: Client[]; sort?: string; none?: string; sortsById?: boolean }>()
defineEmits<{ sort: [id: string] }>()
const chosen = defineModel<Set<string>>('chosen')

const shown = columns(...props.names)
if (props.sortsById) shown[0]!.sorts = true

function choose(id: string, on: boolean) {
	const next = new Set(chosen.value)
	if (on) next.add(id)
	else next.delete(id)
	chosen.value = next
}
</script>

<template>
	<Table :label="label" :columns="shown" :rows="rows" :by="(r) => r.client_id" :sort="sort" :none="none" @sort="$emit('sort', $event)">
		<template #client_id="{ row }">
			<span class="pick">
				<input v-if="chosen" type="checkbox" :checked="chosen.has(row.client_id)" :aria-label="t.clients.choose(row.client_id)" @change="choose(row.client_id, ($event.target as HTMLInputElement).checked)" />
				<a :href="to('client', row.client_id)"><Name :text="row.client_id" /></a>
			</span>
		</template>
		<template #username="{ row }"><Name :text="row.username" /></template>
		<template #node="{ row }"><Name :text="row.node" /></template>
		<template #queue="{ row }">
			<span :class="{ critical: full(row) }">{{ full(row) ? '■ ' : '' }}{{ count(row.queue) }}</span>
		</template>
	</Table>
</template>
