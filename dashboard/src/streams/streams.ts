// The actions on streams, and the queries of their messages.
import { ifMatch, lacewing, unwrap, type Schemas } from '../api'
import { ask, showWarnings, type DialogField } from '../feedback'
import { count, fromBase64, plain, span } from '../format'
import { refine } from '../route'
import { t } from '../texts'
import { splitFilters } from '../topics/filters'
import { normalize } from '../units'
import type { Bounds } from './period'

export type Stream = Schemas['Stream']

/** The messages of a stream that a chart, a list or an export is about. */
export interface Selection extends Bounds {
	name: string
	/** The default is the whole stream. */
	filter?: string
}

const s = t.streams
const pathOf = ({ name }: { name: string }) => ({ path: { name } })

/** Returns the parameters of a route that reads messages. */
export const paramsOf = <Query extends object>({ name, ...selection }: Selection, query: Query) => ({ path: { name }, query: { ...selection, ...query } })

export const ageLimit = (stream: Stream) => (stream.max_age_seconds ? span(stream.max_age_seconds) : s.no_limit)
export const sizeLimit = (stream: Stream) => (stream.max_size_bytes ? normalize('bytesize', stream.max_size).replace(/(?=[KMG]?B$)(?<=\d)/, ' ') : s.no_limit)

export const pageSize = 50

/** Returns a page of messages, newest first. The node ends a long search with an empty page, so this continues it. */
export async function fetchMessages(selection: Selection, signal: AbortSignal, cursor?: string) {
	for (;;) {
		const { items, next } = await unwrap(lacewing.GET('/streams/{name}/messages', { params: paramsOf(selection, { order: 'desc' as const, limit: pageSize, cursor, decode: true }), signal }))
		if (items.length || !next) return { next, items: items.map((m) => ({ ...m, number: m.offset, raw: fromBase64(m.payload) })) }
		cursor = next
	}
}

const seriesPoints = 300
const seriesRequests = 3
/** The number of topics that get a line. Each has its own color. */
export const plottedTopics = 8

type Series = Schemas['StreamSeries']

/** Joins two parts of a series at a time. The newer part decides which topics are shown. */
function prepend(older: Series, newer: Series, at: number): Series {
	const join = (before: Series['points'] = [], after: Series['points'] = []) => [...before, ...after.filter((point) => Date.parse(point.at) >= at)]
	const pointsOf = (series: Series, topic: string) => series.topics?.find((line) => line.topic === topic)?.points
	const names = [...new Set([...(newer.topics ?? []), ...(older.topics ?? [])].map(({ topic }) => topic))]
	return {
		...newer,
		points: join(older.points, newer.points),
		topics: names.slice(0, plottedTopics).sort().map((topic) => ({ topic, points: join(pointsOf(older, topic), pointsOf(newer, topic)) })),
		more_topics: newer.more_topics || older.more_topics || names.length > plottedTopics,
		skipped: newer.skipped + older.skipped,
		truncated: older.truncated,
		reached: older.reached,
	}
}

/**
 * Aggregates a field. The node reads backward and stops after a few seconds, so this requests the missing intervals a few
 * more times. The interval in which the node stopped is incomplete, and is requested again.
 */
export async function fetchSeries(selection: Selection, field: string, signal: AbortSignal) {
	const request = (part: Selection, points: number) => unwrap(lacewing.GET('/streams/{name}/series', { params: paramsOf(part, { field: field || undefined, points, topics: plottedTopics }), signal }))
	let series = await request(selection, seriesPoints)
	const start = Date.parse(series.since)
	let end = Date.parse(series.until) // of the part that was requested last
	for (let n = 1; n < seriesRequests && series.truncated && series.reached; n++) {
		const missing = Math.floor((Date.parse(series.reached) - start) / series.interval_ms) + 1
		const boundary = start + missing * series.interval_ms
		if (boundary >= end) break // the same request would get no further
		end = boundary
		series = prepend(await request({ ...selection, since: series.since, until: new Date(end).toISOString() }, missing), series, end)
	}
	return series
}

/** Asks for a field to plot, because the newest payloads need not have all fields. */
export const chooseField = () =>
	ask({
		title: s.other_field,
		action: t.topics.plot,
		fields: { path: { label: s.field_path, hint: s.field_path_about, required: true, mono: true } },
		run: async ({ path }) => refine({ field: path.trim() }),
	})

type Definition = Record<'filters' | 'max_age' | 'max_size' | 'replay', string>

const definitionFields = (stream?: Stream): Record<keyof Definition, DialogField<keyof Definition>> => ({
	filters: { label: s.filters, type: 'filters', value: stream?.filters.join('\n'), placeholder: 'sensors/#', hint: s.filters_about, required: true, mono: true, blame: /filter|overlap/i },
	max_age: { label: s.max_age, type: 'duration', value: stream?.max_age || '7d', hint: s.max_age_about, required: true, blame: /max_age/ },
	max_size: { label: s.max_size, type: 'bytesize', value: stream?.max_size || '1GB', hint: s.max_size_about, required: true, blame: /max_size/ },
	replay: { label: s.replay, type: 'flag', value: String(stream?.replay ?? true), hint: s.replay_about },
})
const specOf = ({ filters, max_age, max_size, replay }: Definition, stream?: Stream) => ({ filters: splitFilters(filters, stream?.filters), max_age, max_size, replay: replay === 'true' })

function withWarnings(message: string, { warnings = [] }: Stream) {
	showWarnings(warnings)
	return message
}

export const create = () =>
	ask({
		title: s.new,
		action: t.common.create,
		fields: { name: { label: t.common.name, required: true, mono: true, check: (name) => !/^[\w-]{1,64}$/.test(name) && s.name_rule, blame: /already exists/ }, ...definitionFields() },
		async run({ name, ...definition }) {
			const stream = await unwrap(lacewing.POST('/streams', { body: { name, ...specOf(definition) } }))
			return withWarnings(s.created(name), stream)
		},
	})

export const change = (stream: Stream) =>
	ask({
		title: s.change_title(stream.name),
		text: s.change_means,
		action: t.common.save,
		fields: definitionFields(stream),
		async run(definition) {
			await unwrap(lacewing.PUT('/streams/{name}', { params: { ...pathOf(stream), header: ifMatch(stream) }, body: specOf(definition, stream) }))
			return t.common.saved
		},
	})

export const purge = (stream: Stream) =>
	ask({
		title: s.purge_title(stream.name),
		text: s.purge_means,
		action: t.connectors.purge,
		danger: true,
		fields: { before: { label: s.before, type: 'integer', placeholder: t.common.optional, hint: s.before_about(stream.first_offset, stream.last_offset), check: (text) => !/^(\d{1,15})?$/.test(text) && s.not_an_offset } },
		async run({ before }) {
			const { removed } = await unwrap(lacewing.POST('/streams/{name}/purge', { params: pathOf(stream), body: before ? { before: Number(before) } : {} }))
			return s.purged(removed, count(removed))
		},
	})

export const remove = (stream: Stream) =>
	ask({
		title: t.access.delete_title(stream.name),
		text: s.delete_means,
		action: t.common.delete,
		danger: true,
		async run() {
			await unwrap(lacewing.DELETE('/streams/{name}', { params: { ...pathOf(stream), header: ifMatch(stream) } }))
			return t.access.deleted(stream.name)
		},
	})

/** Creates a stream with the default limits and a name that follows the filter, and returns the message about it. */
export async function record(filter: string, existing: Stream[]): Promise<string> {
	const base = filter.match(/\w+/g)?.join('-').slice(0, 60) ?? 'history'
	let name = base
	for (let n = 2; existing.some((other) => other.name === name); n++) name = `${base}-${n}`
	const stream = await unwrap(lacewing.POST('/streams', { body: { name, filters: [filter] } }))
	return withWarnings(s.recording(name, plain(filter), ageLimit(stream), sizeLimit(stream)), stream)
}
