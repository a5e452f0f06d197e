<script setup lang="ts">
// Metric history: one small chart for each metric, with a line for each node. Zooming applies to all charts.
import { computed, ref } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { bytes, count, millis, moment, rate, share } from '../format'
import Chart from '../parts/Chart.vue'
import Name from '../parts/Name.vue'
import Table from '../parts/Table.vue'
import { poll } from '../poll'
import { refine, route } from '../route'
import { t } from '../texts'

const h = t.history
const spans = { hour: 3600, six: 6 * 3600, day: 86400, three: 3 * 86400, week: 7 * 86400 }
type Span = keyof typeof spans

const span = computed((): Span => ((route.value.query.span ?? 'hour') in spans ? ((route.value.query.span ?? 'hour') as Span) : 'hour'))
const node = computed(() => route.value.query.node ?? '')
const zoomed = computed(() => (route.value.query.from && route.value.query.to ? { from: route.value.query.from, to: route.value.query.to } : undefined))
const table = ref('') // the metric whose table is open

const { data, error } = poll(
	(signal) => {
		const from = new Date(Date.now() - spans[span.value] * 1000).toISOString()
		return unwrap(lacewing.GET('/history', { params: { query: { ...(zoomed.value ?? { from }), points: 300, node: node.value || undefined } }, signal }))
	},
	30,
	[span, node, () => route.value.query.from],
)
const known = ref(new Set<string>()) // all nodes seen so far, so that the node filter keeps offering them
const nodes = computed(() => {
	for (const { node } of data.value?.series ?? []) known.value.add(node)
	return [...known.value].sort()
})

const formats: Record<Schemas['Figure']['unit'], (n?: number) => string> = { count, per_second: rate, bytes, share, milliseconds: millis }
const charts = computed(() =>
	(data.value?.figures ?? []).map((figure) => ({
		figure,
		format: figure.name.startsWith('bytes') ? bytes : formats[figure.unit],
		series: data.value!.series.filter((row) => row.figure === figure.name).sort((a, b) => a.node.localeCompare(b.node)),
	})),
)
const allZero = (series: Schemas['Series'][]) => series.every(({ values }) => values.every((value) => !value))
const start = computed(() => Date.parse(data.value?.from ?? '') / 1000)
const marks = computed(() => data.value?.marks.map((mark) => ({ at: Date.parse(mark.at) / 1000, text: [mark.node, mark.text].filter(Boolean).join(': ') })) ?? [])
const name = (figure: Schemas['Figure']) => (h.metrics as Record<string, string>)[figure.name] ?? figure.description

const zoom = (from: number, to: number) => refine({ from: new Date(from * 1000).toISOString(), to: new Date(to * 1000).toISOString() })
const rows = computed(() => {
	const shown = charts.value.find(({ figure }) => figure.name === table.value)
	if (!shown) return []
	const { step } = data.value!
	return Array.from({ length: shown.series[0]?.values.length ?? 0 }, (_, i) => ({ at: new Date((start.value + i * step) * 1000).toISOString(), values: shown.series.map(({ values }) => shown.format(values[i] ?? undefined)) })).reverse()
})
</script>

<template>
	<h1 class="unseen">{{ t.menu.history }}</h1>
	<div class="bar">
		<span role="group" :aria-label="h.span" class="bar flat">
			<button v-for="(_, id) in spans" :key="id" type="button" :aria-pressed="!zoomed && span === id" @click="refine({ span: id, from: undefined, to: undefined })">{{ h.spans[id] }}</button>
		</span>
		<span v-if="zoomed">{{ moment(zoomed.from) }} – {{ moment(zoomed.to) }} <button type="button" @click="refine({ from: undefined, to: undefined })">{{ h.all }}</button></span>
		<select v-if="nodes.length > 1" :value="node" :aria-label="t.clients.node" @change="refine({ node: ($event.target as HTMLSelectElement).value })">
			<option value="">{{ h.every_node }}</option>
			<option v-for="n in nodes" :key="n" :value="n">{{ n }}</option>
		</select>
		<span class="quiet m">{{ h.how }}</span>
	</div>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<p v-else-if="!data" class="quiet">{{ t.common.loading }}</p>
	<div class="charts">
		<section v-for="{ figure, format, series } in charts.filter((chart) => !allZero(chart.series))" :key="figure.name">
			<h2 :title="figure.description">
				{{ name(figure) }}
				<button type="button" class="plain" :aria-expanded="table === figure.name" :aria-label="`${h.numbers}: ${name(figure)}`" @click="table = table === figure.name ? '' : figure.name">{{ h.numbers }}</button>
			</h2>
			<Chart :label="name(figure)" :start="start" :step="data!.step" :series="series" :marks="marks" :format="format" :whole="figure.unit === 'share' ? 1 : undefined" :counts="figure.unit === 'count'" @zoom="zoom" />
			<div v-if="table === figure.name" class="rows numbers" tabindex="0" role="region" :aria-label="name(figure)">
				<table>
					<thead>
						<tr>
							<th scope="col">{{ t.events.at }}</th>
							<th v-for="row in series" :key="row.node" scope="col" class="numeric"><Name :text="row.node" /></th>
						</tr>
					</thead>
					<tbody>
						<tr v-for="row in rows" :key="row.at">
							<td>{{ moment(row.at) }}</td>
							<td v-for="(value, i) in row.values" :key="i" class="numeric">{{ value }}</td>
						</tr>
					</tbody>
				</table>
			</div>
		</section>
	</div>
	<p v-if="charts.some((chart) => allZero(chart.series))" class="foot">
		<span class="quiet">{{ h.silent }}</span> {{ charts.filter((chart) => allZero(chart.series)).map((chart) => name(chart.figure)).join(' · ') }}
	</p>
	<section v-if="data?.marks.length">
		<h2>{{ h.marks }}</h2>
		<Table :label="h.marks" :columns="[{ id: 'at', head: t.events.at, text: (m) => moment(m.at) }, { id: 'text', head: t.events.what, text: (m) => m.text, wraps: true }, { id: 'node', head: t.clients.node }]" :rows="data.marks.toReversed()" :by="(m) => m.at + m.node + m.text">
			<template #node="{ row }"><Name v-if="row.node" :text="row.node" /></template>
		</Table>
	</section>
</template>

<style>
.bar.flat { margin: 0; gap: 4px; }
.charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr)); gap: 0 28px; }
.charts section { min-width: 0; margin-top: 10px; }
.charts h2 { display: flex; justify-content: space-between; }
.charts h2 button { min-height: 0; font-weight: 400; }
.numbers { max-height: 300px; overflow: auto; }
</style>
