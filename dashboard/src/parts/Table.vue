<script setup lang="ts" generic="Row extends object">
// A data table. A cell shows the slot named after its column's ID, or else the column's `text`. A column with `from` is hidden on narrower screens.
import { computed } from 'vue'
import { t } from '../texts'

export interface Column<Row> {
	id: string
	head: string
	/** The tooltip of the column header. */
	about?: string
	text?: (row: Row) => string
	/** Aligns the column to the right. */
	numeric?: boolean
	from?: 'm' | 'l'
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
	/** The text shown when there are no rows. */
	none?: string
}>()
const emit = defineEmits<{ sort: [id: string] }>()

const kind = (c: Column<Row>) => [c.id !== props.sort && c.from, { numeric: c.numeric, wraps: c.wraps }]
const orders = computed(() => props.columns.filter((c) => c.sorts))
</script>

<template>
	<label v-if="orders.length" class="orders"
		>{{ t.common.order }}
		<select :value="sort" @change="emit('sort', ($event.target as HTMLSelectElement).value)">
			<option v-for="c in orders" :key="c.id" :value="c.id">{{ c.head }}</option>
		</select>
	</label>
	<div class="rows" tabindex="0" role="region" :aria-label="label">
		<table>
			<thead>
				<tr>
					<component :is="c.head ? 'th' : 'td'" v-for="c in columns" :key="c.id" :scope="c.head ? 'col' : undefined" :class="kind(c)" :aria-sort="sort === c.id ? (c.numeric ? 'descending' : 'ascending') : undefined" :title="c.about">
						<button v-if="c.sorts" type="button" class="sort" @click="emit('sort', c.id)">{{ c.head }}</button>
						<template v-else>{{ c.head }}</template>
					</component>
				</tr>
			</thead>
			<tbody>
				<tr v-for="row in rows" :key="by(row)" >
					<td v-for="c in columns" :key="c.id" :class="kind(c)">
						<slot :name="c.id" :row="row"><span :class="{ quiet: c.numeric && c.text?.(row) === '0' }">{{ c.text?.(row) }}</span></slot>
					</td>
				</tr>
			</tbody>
		</table>
		<p v-if="!rows" class="quiet">{{ t.common.loading }}</p>
		<p v-else-if="!rows.length" class="quiet">{{ none ?? t.common.none }}</p>
	</div>
</template>
