// The metrics history, as lines for charts.
import type { Schemas } from './api'
import { bytes, count, millis, rate, share } from './format'
import type { Mark } from './ui/Chart.vue'

type History = Schemas['History']

/** The time ranges in seconds. */
export const spans = { '5m': 300, '15m': 900, '1h': 3600, '6h': 6 * 3600, '1d': 86400, '7d': 7 * 86400 }
export type Span = keyof typeof spans

const formats: Record<Schemas['Figure']['unit'], (n?: number) => string> = { count, per_second: rate, bytes, share, milliseconds: millis }
export const formatOf = ({ name, unit }: Schemas['Figure']) => (name.startsWith('bytes') ? bytes : formats[unit])

export const timesOf = ({ from, step, series }: History) => Array.from({ length: series[0]?.values.length ?? 0 }, (_, i) => Date.parse(from) / 1000 + i * step)
export const marksOf = ({ marks }: History): Mark[] => marks.map(({ at, node, text }) => ({ at: Date.parse(at) / 1000, text: [node, text].filter(Boolean).join(': ') }))

/** Metrics that must not be added up. Every node has the same retained messages. */
export const highest = ['retained', 'processor', 'sync_time', 'delivery_time', 'connector_time']

/** Returns a metric for the whole cluster. */
export function total({ series }: History, figure: string): (number | null)[] {
	const rows = series.filter((row) => row.figure === figure)
	const steps = (rows[0]?.values ?? []).map((_, i) => rows.flatMap(({ values }) => values[i] ?? []))
	// The newest step may not have been written by every node yet, which would look like a drop.
	const last = steps.findLastIndex((values) => values.length > 0)
	if (last > 0 && steps[last]!.length < steps[last - 1]!.length) steps[last] = []
	return steps.map((values) => (!values.length ? null : highest.includes(figure) ? Math.max(...values) : values.reduce((sum, value) => sum + value)))
}
