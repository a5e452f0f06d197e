<script setup lang="ts" generic="Row extends object">
// A data table. A cell shows the slot named after its column's ID, or else the column's `name` or `text`. The slot
// `actions` adds a last column, and the slot `empty` a button below the text for an empty table.
import { computed } from 'vue'
import { t } from '../texts'
import Empty from './Empty.vue'
import Icon, { type IconName } from './Icon.vue'
import Name from './Name.vue'

export interface Column<Row> {
	id: string
	head: string
	/** The tooltip of the column header. */
	about?: string
	text?: (row: Row) => string
	/** Untrusted text, such as a client ID. */
	name?: (row: Row) => string | undefined
	/** Makes `name` a link. */
	link?: (row: Row) => string | undefined
	/** Aligns the column to the right. */
	numeric?: boolean
	/** The smallest screen that shows the column: medium, large or extra large. */
	from?: 'm' | 'l' | 'xl'
	/** Wraps long text instead of truncating it. */
	wraps?: boolean
	/** Whether the server can sort by this column. */
	sorts?: boolean
}

const props = defineProps<{
	/** The table's name for screen readers. */
	label: string
	columns: Column<Row>[]
	rows?: Row[]
	by: (row: Row) => string
	sort?: string
	/** The key of the highlighted row. */
	chosen?: string
	/** The sentence and the icon that are shown when there are no rows. */
	none?: string
	icon?: IconName
	/** Scrolls the rows instead of growing with them. */
	limited?: boolean
}>()
const emit = defineEmits<{ sort: [id: string] }>()

const kind = (c: Column<Row>) => [c.id !== props.sort && c.from, { numeric: c.numeric, wraps: c.wraps }]
const orders = computed(() => props.columns.filter((c) => c.sorts))
</script>

<template>
	<label v-if="orders.length && rows?.length" class="orders bar"
		>{{ t.common.order }}
		<select :value="sort" @change="emit('sort', ($event.target as HTMLSelectElement).value)">
			<option v-for="c in orders" :key="c.id" :value="c.id">{{ c.head }}</option>
		</select>
	</label>
	<Empty v-if="!rows" :text="t.common.loading" aria-busy="true" />
	<Empty v-else-if="!rows.length" :text="none ?? t.common.none" :icon="icon"><slot name="empty" /></Empty>
	<div v-else class="rows" :class="{ limited }" tabindex="0" role="region" :aria-label="label">
		<table>
			<thead>
				<tr>
					<th v-for="c in columns" :key="c.id" scope="col" :class="kind(c)" :aria-sort="sort === c.id ? (c.numeric ? 'descending' : 'ascending') : undefined" :title="c.about">
						<button v-if="c.sorts" type="button" class="sort" @click="emit('sort', c.id)">{{ c.head }}<Icon v-if="sort === c.id" :name="c.numeric ? 'down' : 'up'" /></button>
						<template v-else>{{ c.head }}</template>
					</th>
					<th v-if="$slots.actions" scope="col"><span class="unseen">{{ t.common.actions }}</span></th>
				</tr>
			</thead>
			<tbody>
				<tr v-for="row in rows" :key="by(row)" :class="{ chosen: chosen === by(row) }">
					<td v-for="c in columns" :key="c.id" :class="kind(c)">
						<slot :name="c.id" :row="row">
							<a v-if="c.link?.(row) && c.name?.(row)" :href="c.link(row)"><Name :text="c.name(row)" /></a>
							<Name v-else-if="c.name" :text="c.name(row)" />
							<span v-else :class="{ quiet: ['0', '–'].includes(c.text?.(row) ?? '') }">{{ c.text?.(row) }}</span>
						</slot>
					</td>
					<td v-if="$slots.actions" class="actions"><slot name="actions" :row="row" /></td>
				</tr>
			</tbody>
		</table>
	</div>
</template>
