<script setup lang="ts" generic="Row extends object">
// A table of rows. What a column shows is its `text`, or the slot with its id. Columns `from` a width are left out below it.
import { computed } from 'vue'
import { t } from '../texts'

export interface Column<Row> {
	id: string
	head: string
	/** What the figure means, for who points at the head. */
	about?: string
	text?: (row: Row) => string
	/** Figures stand at the end of the column. */
	figure?: boolean
	from?: 'm' | 'l'
	/** Long texts take several lines instead of being cut. */
	wraps?: boolean
	/** The server can order the rows by this column. */
	sorts?: boolean
}

const props = defineProps<{
	/** What the table is, for who cannot see it. */
	label: string
	columns: Column<Row>[]
	rows?: Row[]
	by: (row: Row) => string
	sort?: string
	/** Why there are no rows. */
	none?: string
}>()
const emit = defineEmits<{ sort: [id: string] }>()

const kind = (c: Column<Row>) => [c.id !== props.sort && c.from, { figure: c.figure, wraps: c.wraps }]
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
					<component :is="c.head ? 'th' : 'td'" v-for="c in columns" :key="c.id" :scope="c.head ? 'col' : undefined" :class="kind(c)" :aria-sort="sort === c.id ? (c.figure ? 'descending' : 'ascending') : undefined" :title="c.about">
						<button v-if="c.sorts" type="button" class="sort" @click="emit('sort', c.id)">{{ c.head }}</button>
						<template v-else>{{ c.head }}</template>
					</component>
				</tr>
			</thead>
			<tbody>
				<tr v-for="row in rows" :key="by(row)" >
					<td v-for="c in columns" :key="c.id" :class="kind(c)">
						<slot :name="c.id" :row="row"><span :class="{ quiet: c.figure && c.text?.(row) === '0' }">{{ c.text?.(row) }}</span></slot>
					</td>
				</tr>
			</tbody>
		</table>
		<p v-if="!rows" class="quiet">{{ t.common.asking }}</p>
		<p v-else-if="!rows.length" class="quiet">{{ none ?? t.common.none }}</p>
	</div>
</template>
