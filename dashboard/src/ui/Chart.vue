<script setup lang="ts">
// A time series chart, drawn by uPlot. The legend shows the latest values, or those under the pointer. Marks are flags
// above the plot, so that they never cover data.
import 'uplot/dist/uPlot.min.css'
import uPlot from 'uplot'
import { computed, onMounted, onUnmounted, ref, useTemplateRef, watch } from 'vue'
import { isExtreme, moment } from '../format'
import { locale, t } from '../texts'
import { dark } from '../theme'
import Icon from './Icon.vue'

export interface Line {
	label: string
	values: (number | null)[]
	/** The index of the line's color. The default is the line's position. */
	color?: number
}
export interface Mark {
	at: number
	text: string
}

const props = withDefaults(
	defineProps<{
		label: string
		/** Unix seconds, one for each value. */
		times: number[]
		lines: Line[]
		format: (n?: number) => string
		marks?: Mark[]
		height?: number
		/** The maximum possible value. Without it, the scale fits the data. */
		whole?: number
		/** Whether the values are integers, so that the axis has no fractional ticks. */
		counts?: boolean
		/** Whether the values are irregular readings: gaps are bridged, and the scale need not start at zero. */
		readings?: boolean
		/** Draws the second and third lines as the lower and upper edges of a band around the first. */
		band?: boolean
		/** The ends of the time axis, in Unix seconds. Without them, the axis fits the data. */
		period?: [number, number]
		zooms?: boolean
		/** Hides the legend, for a chart whose value is shown elsewhere. */
		bare?: boolean
	}>(),
	{ height: 140, marks: () => [], whole: undefined, period: undefined },
)
const emit = defineEmits<{ zoom: [from: number, to: number] }>()

const place = useTemplateRef('place')
const pointed = ref<number>() // the index of the value under the pointer
const area = ref({ left: 0, width: 0 }) // of the plot within the chart, in pixels
let plot: uPlot | undefined

const css = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name)
const colorOf = (line: Line, i: number) => `--series-${(line.color ?? i) % 8}`
const isEdge = (i: number) => !!props.band && i > 0
/** The unit in which values are plotted. uPlot finds no ticks for extreme ones, such as the 3.4e38 of a broken sensor. */
const unit = computed(() => {
	const largest = props.readings ? props.lines.flatMap(({ values }) => values).reduce((max: number, v) => Math.max(max, Math.abs(v ?? 0)), 0) : 0
	return isExtreme(largest) ? 10 ** Math.max(-300, Math.floor(Math.log10(largest))) : 1
})
const data = () => [props.times, ...props.lines.map(({ values }) => values.map((v) => v && v / unit.value))] as uPlot.AlignedData

const seconds = new Intl.DateTimeFormat(locale, { timeStyle: 'medium', hourCycle: 'h23' })
const fractions = new Intl.DateTimeFormat(locale, { minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3 })
const minutes = new Intl.DateTimeFormat(locale, { timeStyle: 'short', hourCycle: 'h23' })
const days = new Intl.DateTimeFormat(locale, { month: 'short', day: 'numeric' })
function tick(at: number, gap: number): string {
	const date = new Date(Math.round(at * 1000))
	return (gap < 1 ? fractions : gap < 60 ? seconds : gap >= 86400 || date.getHours() + date.getMinutes() === 0 ? days : minutes).format(date)
}
const timeSteps = [0.001, 0.005, 0.02, 0.1, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, ...[1, 2, 7, 14, 30, 90, 365].map((n) => n * 86400)]
const wholeSteps = Array.from({ length: 13 }, (_, power) => [1, 2, 5].map((n) => n * 10 ** power)).flat()

/** Returns a second around values that all have about the same time. uPlot would show years for equal times, and find no tick for close ones. */
function aroundInstant(): [number, number] | undefined {
	const [first, last] = [props.times[0], props.times.at(-1)]
	return first !== undefined && last! - first < 0.01 ? [first - 0.5, first + 0.5] : undefined
}

function draw() {
	plot?.destroy()
	if (!place.value) return
	const axis = { stroke: css('--quiet'), font: '11px Inter, system-ui', ticks: { show: false } }
	const fill = (color: string) => (u: uPlot) => {
		const gradient = u.ctx.createLinearGradient(0, u.bbox.top, 0, u.bbox.top + u.bbox.height)
		gradient.addColorStop(0, color + (props.lines.length > 2 ? '00' : '38'))
		gradient.addColorStop(1, color + '00')
		return gradient
	}
	const seriesOf = (line: Line, i: number): uPlot.Series => {
		const color = css(colorOf(line, i))
		if (isEdge(i)) return { stroke: color + '55', width: 0.5, points: { show: false } }
		// A line in a fixed period has dots while its values are far apart, so that a single value is visible.
		const points = { show: () => !!props.readings && !!props.period && (props.lines[i]?.values ?? []).filter((v) => v !== null).length <= 60, size: 5, fill: color }
		return { stroke: color, fill: props.readings ? undefined : fill(color), width: 1.75, spanGaps: props.readings, points }
	}
	const options: uPlot.Options = {
		width: place.value.clientWidth,
		height: props.height,
		padding: [6, 32, 0, 0],
		legend: { show: false },
		cursor: { y: false, sync: props.readings ? undefined : { key: 'history' }, points: { size: 6 }, drag: { x: !!props.zooms, y: false, setScale: false } },
		scales: { x: { range: (_, min, max) => props.period ?? aroundInstant() ?? [min, max] }, y: props.readings ? {} : { range: (_, __, max) => [0, props.whole ?? Math.max(max, 1) * 1.12] } },
		axes: [
			{ ...axis, grid: { show: false }, size: 22, gap: 4, incrs: timeSteps, space: (_, __, from, to) => (to - from < 240 || props.period ? 76 : 48), values: (_, splits, __, ___, gap) => splits.map((at) => tick(at, gap)) },
			{ ...axis, grid: { stroke: css('--line'), width: 1 }, size: (_, values) => 12 + 6.5 * Math.max(2, ...(values ?? []).map((text) => text.length)), gap: 6, space: 24, ...(!props.readings && { incrs: props.counts ? wholeSteps : [0.1, 0.2, 0.5, ...wholeSteps] }), values: (_, splits) => splits.map((v) => props.format(v * unit.value)) },
		],
		series: [{}, ...props.lines.map(seriesOf)],
		bands: props.band ? [{ series: [3, 2], fill: css(colorOf(props.lines[0]!, 0)) + '33' }] : [],
		hooks: {
			setCursor: [(u) => (pointed.value = u.cursor.idx ?? undefined)],
			draw: [(u) => (area.value = { left: u.bbox.left / devicePixelRatio, width: u.bbox.width / devicePixelRatio })],
			setSelect: [
				(u) => {
					if (u.select.width > 4) emit('zoom', u.posToVal(u.select.left, 'x'), u.posToVal(u.select.left + u.select.width, 'x'))
					u.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
				},
			],
		},
	}
	plot = new uPlot(options, data(), place.value)
}

const sized = new ResizeObserver(() => place.value && plot && plot.width !== place.value.clientWidth && plot.setSize({ width: place.value.clientWidth, height: props.height }))
onMounted(() => {
	draw()
	sized.observe(place.value!)
})
onUnmounted(() => {
	sized.disconnect()
	plot?.destroy()
})
watch([dark, () => props.lines.map(colorOf).join()], draw)
watch(
	() => props.lines,
	() => plot?.setData(data()),
)

/** The marks in the time range. Marks that would overlap share one flag. */
const flags = computed(() => {
	const [first = 0, last = 0] = [props.times[0], props.times.at(-1)]
	const out: { x: number; texts: string[] }[] = []
	for (const { at, text } of props.marks.filter(({ at }) => at >= first && last > first).toSorted((a, b) => a.at - b.at)) {
		const x = area.value.left + Math.min(1, (at - first) / (last - first)) * area.value.width
		if (!out.length || x - out.at(-1)!.x > 26) out.push({ x, texts: [] })
		out.at(-1)!.texts.push(`${moment(at)}  ${text}`)
	}
	return out
})
const flagged = ref<number>() // the index of the flag whose texts are shown

const latest = (line: Line) => props.format(line.values.findLast((value) => value !== null) ?? undefined)
const shown = (line: Line) => (pointed.value === undefined ? latest(line) : props.format(line.values[pointed.value] ?? undefined))
</script>

<template>
	<div class="chart">
		<div v-if="!readings" class="flags" @keydown.esc="flagged = undefined">
			<button v-for="(flag, i) in flags" :key="i" type="button" :style="{ left: `${flag.x}px` }" :aria-label="flag.texts.join('; ')" @mouseenter="flagged = i" @focus="flagged = i" @mouseleave="flagged = undefined" @blur="flagged = undefined">
				<Icon name="flag" />
			</button>
			<p v-if="flagged !== undefined && flags[flagged]" class="tip small">{{ flags[flagged]!.texts.slice(-8).join('\n') }}</p>
		</div>
		<div ref="place" :style="{ height: `${height}px` }" role="img" :aria-label="`${label}: ${lines.map((line) => `${line.label} ${latest(line)}`).join(', ')}`"></div>
		<ul v-if="!bare || pointed !== undefined" class="legend small" :class="{ floating: bare }">
			<li v-if="pointed !== undefined || band" class="quiet">{{ t.history.at(moment(times.at(pointed ?? -1))) }}</li>
			<li v-for="(line, i) in lines" :key="line.label">
				<i :class="{ edge: isEdge(i) }" :style="{ background: `var(${colorOf(line, i)})` }"></i><span class="quiet">{{ line.label }}:</span> <b>{{ shown(line) }}</b>
			</li>
		</ul>
	</div>
</template>

<style>
.chart { position: relative; min-width: 0; }
.flags { position: relative; height: 14px; }
.flags button { position: absolute; top: -6px; width: 24px; min-height: 24px; padding: 0; translate: -8px; color: var(--quiet); background: none; border: 0; box-shadow: none; cursor: help; }
.flags button:hover { color: var(--ink); }
.flags .icon { width: 12px; height: 12px; }
.flags .tip, .legend.floating { position: absolute; z-index: 2; padding: 4px 10px; background: var(--surface); border: 1px solid var(--line); border-radius: 6px; box-shadow: var(--float); pointer-events: none; }
.flags .tip { top: 20px; inset-inline: 0; white-space: pre-wrap; overflow-wrap: anywhere; }
.legend { display: flex; flex-wrap: wrap; gap: 0 14px; margin-top: 4px; overflow-wrap: anywhere; }
.legend b { font-variant-numeric: tabular-nums; }
.legend.floating { top: 100%; margin: 0; }
.legend i { display: inline-block; width: 8px; height: 8px; margin-inline-end: 6px; border-radius: 2px; }
.legend i.edge { opacity: 0.3; }
.chart .u-select { background: color-mix(in srgb, var(--accent) 15%, transparent); }
.chart .u-hz .u-cursor-x { border-right: 1px solid var(--edge); }
</style>
