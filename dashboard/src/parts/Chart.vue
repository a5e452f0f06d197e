<script setup lang="ts">
// A chart of one metric over time, with a line for each node. Lines differ in color and dash pattern, and the legend shows
// their latest values. uPlot is loaded when the first chart appears.
import 'uplot/dist/uPlot.min.css'
import { onMounted, onUnmounted, ref, shallowRef, watch } from 'vue'
import type uPlot from 'uplot'
import { locale } from '../texts'
import Name from './Name.vue'

const props = defineProps<{
	label: string
	start: number // Unix seconds of the first value
	step: number // seconds
	series: { node: string; values: (number | null)[] }[]
	marks: { at: number; text: string }[]
	format: (n?: number) => string
	/** The maximum possible value. Without it, the scale fits the data. */
	whole?: number
	/** Whether the values are integers, so that the axis has no fractional ticks. */
	counts?: boolean
}>()
const emit = defineEmits<{ zoom: [from: number, to: number] }>()

const dashes = [[], [6, 3], [2, 2], [10, 3, 2, 3], [12, 4]]
const place = ref<HTMLElement>()
const at = ref<number>() // the index of the value under the pointer
let plot: uPlot | undefined
const Plot = shallowRef<typeof uPlot>()

const scheme = matchMedia('(prefers-color-scheme: dark)')
const color = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name)
const line = (i: number) => color(['--accent', '--ink', '--quiet'][i % 3]!)
const data = () => [Array.from({ length: props.series[0]?.values.length ?? 0 }, (_, i) => props.start + i * props.step), ...props.series.map(({ values }) => values)] as uPlot.AlignedData

const times = new Intl.DateTimeFormat(locale, { hour: '2-digit', minute: '2-digit' })
const days = new Intl.DateTimeFormat(locale, { month: 'short', day: 'numeric' })
const height = 110
const steps = Array.from({ length: 13 }, (_, power) => [1, 2, 5].map((n) => n * 10 ** power)).flat()

function draw() {
	plot?.destroy()
	plot = undefined
	if (!Plot.value || !place.value || !props.series.length) return
	const axis = { stroke: color('--quiet'), font: '11px system-ui', grid: { stroke: color('--line'), width: 1 }, ticks: { show: false } }
	plot = new Plot.value(
		{
			width: place.value.clientWidth,
			height,
			padding: [6, 14, 0, 0],
			legend: { show: false },
			cursor: { y: false, sync: { key: 'history' }, points: { size: 5 }, drag: { x: true, y: false, setScale: false } },
			scales: { y: { range: (_, __, max) => [0, (props.whole ?? Math.max(max, 1)) * 1.05] } },
			axes: [
				{ ...axis, size: 20, gap: 2, space: 60, values: (_, splits, __, ___, gap) => splits.map((s) => (gap >= 86400 || new Date(s * 1000).getHours() + new Date(s * 1000).getMinutes() === 0 ? days : times).format(s * 1000)) },
				{ ...axis, size: 56, gap: 4, space: 28, ...(props.counts && { incrs: steps }), values: (_, splits) => splits.map((v) => props.format(v)) },
			],
			series: [{}, ...props.series.map((row, i) => ({ label: row.node, stroke: line(i), width: 1.5, dash: dashes[i % 5], points: { show: false } }))],
			hooks: {
				setCursor: [(u) => (at.value = u.cursor.idx ?? undefined)],
				setSelect: [
					(u) => {
						if (u.select.width > 4) emit('zoom', u.posToVal(u.select.left, 'x'), u.posToVal(u.select.left + u.select.width, 'x'))
						u.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
					},
				],
				drawAxes: [
					({ ctx, bbox, valToPos }) => {
						ctx.save()
						ctx.strokeStyle = color('--warning')
						ctx.setLineDash([2, 2])
						for (const mark of props.marks) {
							const x = valToPos(mark.at, 'x', true)
							if (x < bbox.left || x > bbox.left + bbox.width) continue
							ctx.beginPath()
							ctx.moveTo(x, bbox.top)
							ctx.lineTo(x, bbox.top + bbox.height)
							ctx.stroke()
						}
						ctx.restore()
					},
				],
			},
		},
		data(),
		place.value,
	)
}

const sized = new ResizeObserver(() => place.value && plot && plot.width !== place.value.clientWidth && plot.setSize({ width: place.value.clientWidth, height }))
onMounted(async () => {
	Plot.value = (await import('uplot')).default
	draw()
	if (place.value) sized.observe(place.value)
	scheme.addEventListener('change', draw)
})
onUnmounted(() => {
	scheme.removeEventListener('change', draw)
	sized.disconnect()
	plot?.destroy()
})
watch(
	() => props.series,
	(now, before) => (now.length === before.length && plot ? plot.setData(data()) : draw()),
)

const latest = (values: (number | null)[]) => values.findLast((value) => value !== null) ?? undefined
const shown = (values: (number | null)[]) => props.format(at.value === undefined ? latest(values) : (values[at.value] ?? undefined))
</script>

<template>
	<div ref="place" class="chart" role="img" :aria-label="`${label}: ${series.map((row) => `${row.node} ${format(latest(row.values))}`).join(', ')}`"></div>
	<p class="key">
		<span v-for="(row, i) in series" :key="row.node">
			<svg width="22" height="8" aria-hidden="true" :class="'line' + (i % 3)"><line x1="0" y1="4" x2="22" y2="4" :stroke-dasharray="dashes[i % 5]!.join(' ')" /></svg>
			<span class="quiet"><Name :text="row.node" /></span> {{ shown(row.values) }}
		</span>
	</p>
</template>

<style>
.chart { height: 110px; }
.key { display: flex; flex-wrap: wrap; gap: 0 14px; font-size: 12px; }
.key svg { stroke-width: 1.5; vertical-align: middle; margin-inline-end: 5px; stroke: var(--accent); }
.key .line1 { stroke: var(--ink); }
.key .line2 { stroke: var(--quiet); }
</style>
