<script setup lang="ts">
// The metrics history: a chart for each metric, for the cluster or by node. Zooming applies to all charts.
import { computed, ref } from 'vue'
import { unwrap, lacewing, missing } from '../api'
import { runningNodes } from '../cluster'
import { moment } from '../format'
import { formatOf, highest, marksOf, spans, timesOf, total, type Span } from '../history'
import { poll } from '../poll'
import { parameter, refine, route } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Chart, { type Line } from '../ui/Chart.vue'
import Dialog from '../ui/Dialog.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Segments from '../ui/Segments.vue'
import Table from '../ui/Table.vue'

const h = t.history
const span = parameter<Span>('span', '15m', Object.keys(spans))
const by = parameter<'total' | 'node'>('by', 'total', ['node'])
const zoomed = computed(() => (route.value.query.from && route.value.query.to ? { from: route.value.query.from, to: route.value.query.to } : undefined))
const zoom = (from: number, to: number) => refine({ from: new Date(from * 1000).toISOString(), to: new Date(to * 1000).toISOString() })
const unzoom = (to: Span = span.value) => refine({ span: to, from: undefined, to: undefined })

const { data, error } = poll((signal) => unwrap(lacewing.GET('/history', { params: { query: { ...(zoomed.value ?? { last: spans[span.value] }), points: 240 } }, signal })), 10, [span, () => zoomed.value?.from])
const times = computed(() => (data.value ? timesOf(data.value) : []))
const marks = computed(() => (data.value ? marksOf(data.value) : []))

const charts = computed(() => {
	const all = data.value
	const nodes = [...new Set(all?.series.map(({ node }) => node))].sort()
	const distinct = new Set(nodes.map((node) => node.split('@')[0])).size === nodes.length
	const short = (node: string) => (distinct ? node.split('@')[0]! : node) // keeps the legend on one line
	return (all?.figures ?? []).map((figure) => {
		const lines: Line[] =
			by.value === 'node'
				? all!.series.filter((row) => row.figure === figure.name).map(({ node, values }) => ({ label: short(node), values, color: nodes.indexOf(node) }))
				: [{ label: nodes.length > 1 && highest.includes(figure.name) ? h.highest : h.total, values: total(all!, figure.name) }]
		return { figure, lines, title: h.metrics[figure.name] ?? figure.description, format: formatOf(figure), silent: !lines.some(({ values }) => values.some(Boolean)) }
	})
})
const silent = computed(() => charts.value.filter((chart) => chart.silent))

const tabled = ref('') // the metric whose values are shown as a table
const table = computed(() => charts.value.find(({ figure }) => figure.name === tabled.value))
</script>

<template>
	<Page :title="t.menu.metrics" :about="h.how" :error="error">
		<template #actions>
			<button v-if="zoomed" type="button" @click="unzoom()"><Icon name="close" />{{ h.all }}</button>
			<Segments v-if="runningNodes().length > 1" v-model="by" :label="h.lines" :choices="h.by" />
			<Segments :model-value="zoomed ? undefined : span" :label="h.span" :choices="h.spans" @update:model-value="unzoom" />
		</template>
		<Notice v-if="missing">{{ h.missing(missing) }}</Notice>
		<Card v-if="!error && charts.length === silent.length" flush><Empty icon="chart" :text="data ? h.none : t.common.loading" /></Card>
		<div class="thirds metrics">
			<Card v-for="{ figure, title, lines, format } in charts.filter((chart) => !chart.silent)" :key="figure.name">
				<template #head><h2 :title="figure.description">{{ title }}</h2></template>
				<template #actions>
					<button type="button" class="tool" :aria-label="`${h.numbers}: ${title}`" :title="h.numbers" @click="tabled = figure.name"><Icon name="table" /></button>
				</template>
				<Chart :label="title" :times="times" :lines="lines" :marks="marks" :format="format" :whole="figure.unit === 'share' ? 1 : undefined" :counts="figure.unit === 'count'" zooms @zoom="zoom" />
			</Card>
		</div>
		<p v-if="silent.length && silent.length < charts.length" class="quiet">{{ h.silent }} {{ silent.map((chart) => chart.title).join(' · ') }}</p>
		<Card v-if="marks.length" :title="h.marks" flush>
			<Table :label="h.marks" :columns="[{ id: 'at', head: t.events.at, text: (m) => moment(m.at) }, { id: 'text', head: t.events.what, text: (m) => m.text, wraps: true }]" :rows="marks.toReversed()" :by="(m) => m.at + m.text" limited />
		</Card>
		<Dialog v-if="table" :title="table.title" wide @close="tabled = ''" @submit="tabled = ''">
			<div class="card">
				<Table
					:label="table.title"
					:columns="[{ id: 'at', head: t.events.at, text: (r) => moment(r.at) }, ...table.lines.map((line) => ({ id: line.label, head: line.label, numeric: true, text: (r: { i: number }) => table!.format(line.values[r.i] ?? undefined) }))]"
					:rows="times.map((at, i) => ({ at, i })).reverse()"
					:by="(r) => String(r.at)"
					limited
				/>
			</div>
			<template #buttons><button>{{ t.common.close }}</button></template>
		</Dialog>
	</Page>
</template>

<style>
.metrics { align-items: stretch; }
.metrics .card > .head { min-height: 0; padding: 8px 8px 0 16px; }
.metrics .card > .body { padding: 0 12px 12px; }
.metrics h2 { font-size: 13px; }
</style>
