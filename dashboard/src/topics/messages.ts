// Live messages from all nodes. The broker captures them for the console, so no subscription or device password is needed.
import { ref, shallowRef } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { parseJson, utf8 } from '../format'
import { poll } from '../poll'

const kept = 1000

/** Follows the messages that match a filter, newest first. `missed` counts those that were left out of a flood. */
export function watchMessages(filter: string) {
	const messages = shallowRef<(Schemas['StoredMessage'] & { number: number })[]>([])
	const missed = ref(0)
	const paused = ref(false)
	let cursor: string | undefined
	let number = 0
	async function fetchNew(signal: AbortSignal) {
		if (paused.value) return
		const page = await unwrap(lacewing.GET('/messages', { params: { query: { filter, cursor } }, signal }))
		if (cursor) missed.value += page.missed
		cursor = page.next
		if (page.items.length) messages.value = [...page.items.map((m) => ({ ...m, number: number++ })).reverse(), ...messages.value].slice(0, kept)
	}
	return { messages, missed, paused, error: poll(fetchNew, 1, [paused]).error }
}

const maxFields = 200
const maxDepth = 8
const maxElements = 32 // of an array, so that a long one does not crowd out the fields after it

/**
 * Returns the numbers in a payload, including those in strings, by their paths. A path is written as in rules and in the
 * API, such as motor.temp, values[1] or "flow rate". A bare number has the empty path.
 */
export function numericFields(payload: Uint8Array): Map<string, number> {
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
	const text = utf8(payload)?.trim() // also removes a byte order mark
	visit(parseJson(text) ?? text, '', 0) // devices also send numbers that JSON does not allow, such as 05 and +1.5
	return found
}
