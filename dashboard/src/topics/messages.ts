// Live messages from all nodes. The broker captures them for the console, so no subscription or device password is needed.
import { ref, shallowRef } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { parseJson, preview, utf8 } from '../format'
import { poll } from '../poll'

const kept = 1000

/**
 * Follows the messages that match a filter, newest first. `missed` counts those that were left out of a flood, and `hasGaps` says
 * that others were not even counted. A pause only holds the list still, because the nodes end a watch that nobody reads.
 */
export function watchMessages(filter: string) {
	const messages = shallowRef<(Schemas['StoredMessage'] & { number: number })[]>([])
	const missed = ref(0)
	const hasGaps = ref(false)
	const paused = ref(false)
	let latest = messages.value
	let cursor: string | undefined
	let number = 0
	async function fetchNew(signal: AbortSignal) {
		const page = await unwrap(lacewing.GET('/messages', { params: { query: { filter, cursor, decode: true } }, signal }))
		if (cursor) missed.value += page.missed
		hasGaps.value ||= !!page.interrupted
		cursor = page.next
		if (page.items.length) latest = [...page.items.map((m) => ({ ...m, number: number++ })).reverse(), ...latest].slice(0, kept)
		if (!paused.value) messages.value = latest
	}
	return { messages, missed, hasGaps, paused, error: poll(fetchNew, 1, [paused]).error }
}

interface Content {
	raw: Uint8Array
	decoded?: Schemas['DecodedPayload']
}

/** Returns the JSON text that has the values of a binary payload, if the node has decoded it. */
const valuesOf = ({ decoded }: Content) => decoded?.values ?? decoded?.json

/** Returns the beginning of a payload for a list. */
export const summarize = (m: Content) => preview(valuesOf(m) ? new TextEncoder().encode(valuesOf(m)) : m.raw)

const maxFields = 200
const maxDepth = 8
const maxElements = 32 // of an array, so that a long one does not crowd out the fields after it

/**
 * Returns the numbers in a payload, including those in strings, by their paths. A path is written as in rules and in the
 * API, such as motor.temp, values[1] or "flow rate". A bare number has the empty path, and a Sparkplug metric has its name.
 */
export function numericFields(m: Content): Map<string, number> {
	const found = new Map<string, number>()
	function visit(value: unknown, path: string, depth: number) {
		if (found.size >= maxFields || depth > maxDepth) return
		const number = typeof value === 'string' && /^[-+.\de]+$/i.test(value.trim()) ? Number(value) : value
		if (Number.isFinite(number)) found.set(path, number as number)
		else if (Array.isArray(value)) value.slice(0, maxElements).forEach((inner, i) => visit(inner, `${path}[${i + 1}]`, depth + 1))
		else if (value && typeof value === 'object') {
			for (const [key, inner] of Object.entries(value)) visit(inner, (path && path + '.') + (/^[\p{L}_][\p{L}\d_]*$/u.test(key) ? key : JSON.stringify(key)), depth + 1)
		}
	}
	const text = valuesOf(m) ?? utf8(m.raw)?.trim() // also removes a byte order mark
	visit(parseJson(text) ?? text, '', 0) // devices also send numbers that JSON does not allow, such as 05 and +1.5
	return found
}

/** Returns the numbers in a message with their times. Only a Sparkplug message has several samples. */
export function samplesOf(m: Content & { topic: string; at: string }) {
	const { topic, raw, decoded } = m
	if (!decoded?.samples) return [{ topic, at: m.at, fields: numericFields(m) }]
	return decoded.samples.map(({ at, values }) => ({ topic, at, fields: numericFields({ raw, decoded: { ...decoded, values } }) }))
}
