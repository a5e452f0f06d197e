<script setup lang="ts">
// A chart of one numeric field of recorded messages, with a line for each topic. The node aggregates the values, and does so again for each zoom.
import { computed } from 'vue'
import { count, millis, moment, plain, reading, sentence } from '../format'
import { load } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Chart, { type Line } from '../ui/Chart.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import { between } from './period'
import { chooseField, fetchSeries, plottedTopics, type Selection } from './streams'

const props = defineProps<{ selection: Selection; fields: string[]; /** The time of the stream's oldest message. */ oldest?: string }>()
const emit = defineEmits<{ zoom: [period: string] }>()
const s = t.streams

// The empty path is the payload itself. A URL omits empty values, so it is written as a dot there.
const named = parameter('field', '')
const field = computed({
	get: () => (named.value ? named.value.replace(/^\.$/, '') : (props.fields.find((name) => !/^(ts|time|timestamp|id|seq)$/i.test(name)) ?? props.fields[0]!)),
	set: (name) => (named.value = name || '.'),
})
const labelOf = (name: string) => plain(name) || t.client.payload

const { data, error, busy, refresh } = load(
	async (signal) => {
		// A recent period starts no earlier than the stream, so that a young stream fills the chart.
		const { since, until } = props.selection
		const selection = { ...props.selection, since: !until && since && props.oldest && Date.parse(since) < Date.parse(props.oldest) ? undefined : since }
		return { field: field.value, ...(await fetchSeries(selection, field.value, signal)) }
	},
	[() => props.selection, field],
)
const seconds = (at: string) => Date.parse(at) / 1000
const times = computed(() => data.value!.points.map(({ at }) => seconds(at)))
// The bands of several topics would hide each other, so only a single topic has one.
const band = computed(() => (data.value!.topics?.length ?? 0) < 2)
const lines = computed((): Line[] => {
	const { points, topics } = data.value!
	if (band.value) return (['avg', 'min', 'max'] as const).map((kind) => ({ label: s.lines[kind], values: points.map((point) => point[kind]), color: 0 }))
	return topics!.map((line) => {
		const averages = new Map(line.points.map(({ at, avg }) => [at, avg]))
		return { label: plain(line.topic), values: points.map(({ at }) => averages.get(at) ?? null) }
	})
})
const summary = computed(() => {
	const { points, interval_ms, skipped } = data.value!
	const values = points.reduce((sum, point) => sum + point.count, 0)
	const [lowest, highest] = [Math.min(...points.map(({ min }) => min)), Math.max(...points.map(({ max }) => max))]
	return `${s.summary(count(values), reading(lowest), reading(highest), millis(interval_ms))} ${skipped ? s.skipped : ''}`
})
const zoom = (from: number, to: number) => emit('zoom', between(Math.floor(from * 1000), Math.floor(to * 1000) + 1))
</script>

<template>
	<Card :title="t.topics.plot" class="series" :aria-busy="busy">
		<template #actions>
			<span class="quiet small">{{ busy ? t.common.loading : data?.points.length ? s.drag : '' }}</span>
			<select v-model="field" :aria-label="t.topics.field">
				<option v-for="name in new Set([...fields, field])" :key="name" :value="name">{{ labelOf(name) }}</option>
			</select>
			<button type="button" @click="chooseField">{{ s.other_field }}</button>
		</template>
		<Notice v-if="error" tone="critical">
			{{ error }}
			<template #actions><button type="button" @click="refresh">{{ s.retry }}</button></template>
		</Notice>
		<Empty v-else-if="!data" :text="s.aggregating" />
		<template v-else>
			<Notice v-if="data.truncated" tone="warning">
				{{ data.reached ? s.truncated_at(moment(data.reached)) : s.truncated }}
				<template #actions><button v-if="data.reached && seconds(data.reached) > seconds(data.since)" type="button" @click="emit('zoom', between(data.since, data.reached))">{{ s.earlier }}</button></template>
			</Notice>
			<Notice v-if="data.warning" tone="warning">{{ plain(sentence(data.warning)) }}</Notice>
			<Empty v-if="!data.points.length" :text="s.no_values" />
			<div v-else class="stack tight">
				<Chart :label="labelOf(data.field)" :times="times" :lines="lines" :format="reading" :height="220" :period="[seconds(data.since), seconds(data.until)]" readings :band="band" zooms @zoom="zoom" />
				<p v-if="data.more_topics" class="small">{{ s.more_topics(plottedTopics) }}</p>
				<p class="quiet small">{{ summary }}</p>
			</div>
		</template>
	</Card>
</template>

<style>
.series[aria-busy='true'] .uplot { opacity: 0.4; }
.series select { max-width: min(32ch, 60vw); }
.series .empty { align-content: center; min-height: 268px; }
</style>
