// Formats numbers, times and sizes for the user's locale. A missing value is shown as a dash.
import { locale } from './texts'

const none = '–'
const whole = new Intl.NumberFormat(locale, { maximumFractionDigits: 0 })
const fine = new Intl.NumberFormat(locale, { maximumFractionDigits: 1 })
const precise = new Intl.NumberFormat(locale, { maximumFractionDigits: 3, maximumSignificantDigits: 3, roundingPriority: 'morePrecision' })
const scientific = new Intl.NumberFormat(locale, { notation: 'scientific' })
const hourCycle = 'h23' // in all languages, as on the axes of charts
const time = new Intl.DateTimeFormat(locale, { timeStyle: 'medium', hourCycle })
const exact = new Intl.DateTimeFormat(locale, { hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3, hourCycle })
const day = new Intl.DateTimeFormat(locale, { month: 'short', day: 'numeric' })
const date = new Intl.DateTimeFormat(locale, { dateStyle: 'medium', timeStyle: 'medium', hourCycle })

const unit = (name: string, maximumFractionDigits = 0) => new Intl.NumberFormat(locale, { style: 'unit', unit: name, unitDisplay: 'short', maximumFractionDigits })
const units = { day: unit('day'), hour: unit('hour'), minute: unit('minute'), second: unit('second'), ms: unit('millisecond', 2) }

export const count = (n?: number) => (n === undefined ? none : whole.format(n))

/** Formats a rate per second, with one decimal below 10. */
export const rate = (n?: number) => (n === undefined ? none : n > 0 && n < 0.1 ? '<' + fine.format(0.1) : (n < 10 ? fine : whole).format(n))

/** Whether a number is too large or too small to be written without an exponent. */
export const isExtreme = (n: number) => n !== 0 && (Math.abs(n) >= 1e15 || Math.abs(n) < 1e-6)

/** Formats a number from a payload, which can have any magnitude. */
export const reading = (n?: number) => (n === undefined ? none : (isExtreme(n) ? scientific : precise).format(n))

export const share = (n?: number) => (n === undefined ? none : `${whole.format(n * 100)}%`)

export const millis = (n?: number) => (n === undefined ? none : n >= 10000 ? span(n / 1000) : units.ms.format(n < 1 ? n : Math.round(n)))

/** Formats a duration in the largest unit that gives at least 2, which limits the rounding error. */
export function span(seconds?: number): string {
	if (seconds === undefined) return none
	if (seconds >= 2 * 86400) return units.day.format(seconds / 86400)
	if (seconds >= 2 * 3600) return units.hour.format(seconds / 3600)
	if (seconds >= 120) return units.minute.format(seconds / 60)
	return units.second.format(Math.max(0, seconds))
}

/** Formats the time elapsed since `at`. */
export const since = (at?: string) => (at === undefined ? none : span((Date.now() - Date.parse(at)) / 1000))

const isToday = (d: Date) => d.toDateString() === new Date().toDateString()

/** Formats a timestamp or Unix seconds, with the date unless it is today. */
export function moment(at?: string | number): string {
	if (at === undefined) return none
	const d = new Date(typeof at === 'number' ? at * 1000 : at)
	return (isToday(d) ? time : date).format(d)
}

/** Converts a timestamp to the value of a `datetime-local` input, which leaves out seconds that are zero. */
export function toLocalInput(at?: string): string {
	if (at === undefined) return ''
	const d = new Date(at)
	return new Date(d.getTime() - d.getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace(/:00$/, '')
}

/** Converts the value of a `datetime-local` input to a timestamp. If it still shows `original`, that is returned exactly. */
export const fromLocalInput = (value: string, original?: string) => (value === toLocalInput(original) ? original : value ? new Date(value).toISOString() : undefined)

/** Formats the period between two timestamps. It ends now if the second is absent. */
export function timeRange(since: string, until?: string): string {
	const [from, to] = [new Date(since), until ? new Date(until) : new Date()]
	return date.formatRange(from, to < from ? from : to)
}

/** Formats a time with milliseconds, and with the day unless it is today. */
export function clock(at: string): string {
	const d = new Date(at)
	return isToday(d) ? exact.format(d) : `${day.format(d)} ${exact.format(d)}`
}

function size(n: number | undefined, base: number, kilo: string): string {
	if (n === undefined) return none
	let i = 0
	for (; n >= base && i < 4; i++) n /= base
	return `${(i && n < 10 ? fine : whole).format(n)} ${['B', kilo, 'MB', 'GB', 'TB'][i]}`
}

export const bytes = (n?: number) => size(n, 1000, 'kB')

/** Formats a size in the units of the configuration, so that it can be compared with a limit. */
export const binaryBytes = (n?: number) => size(n, 1024, 'KB')

/** Splits text into printable parts and the code points of control characters, which are invisible or change the text direction. */
export function pieces(text: string): { text: string; code: boolean }[] {
	return text
		.split(/([\p{C}\p{Zl}\p{Zp}]+)/u)
		.map((part, i) => ({ text: i % 2 ? [...part].map((c) => `U+${c.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`).join(' ') : part, code: i % 2 === 1 }))
		.filter((part) => part.text)
}

/** Like `pieces`, but returns one string, for titles and dialogs. */
export const plain = (text: string) => pieces(text).map((p) => (p.code ? `[${p.text}]` : p.text)).join('')

export const fromBase64 = (base64: string) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0))

/** Decodes bytes, or returns undefined if they are not UTF-8. */
export function utf8(raw: Uint8Array): string | undefined {
	try {
		return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(raw)
	} catch {
		return undefined
	}
}

/** Parses JSON, or returns undefined if the text is not JSON. */
export function parseJson(text?: string): unknown {
	try {
		return JSON.parse(text ?? '')
	} catch {
		return undefined
	}
}

/** Quotes the numbers of JSON text that parsing would change. Each gets a lone surrogate as its mark, which no text from the broker has. */
export const quoteNumbers = (text: string) => text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, (token) => (token[0] === '"' || String(Number(token)) === token ? token : `"\\ud800${token}"`))

/** Returns the JSON text of a row, with the numbers that `quoteNumbers` has quoted as they were. */
export const rowText = (row: unknown) => JSON.stringify(row).replace(/"(?:[^"\\]|\\.)*"/g, (token) => (token.startsWith('"\\ud800') ? token.slice(7, -1) : token))

/** Formats a payload on one line: as text, or as hex bytes if it is not UTF-8. */
export const preview = (raw: Uint8Array) => utf8(raw)?.replace(/\s*\n\s*/g, ' ') ?? [...raw.subarray(0, 64)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ') + (raw.length > 64 ? ' …' : '')

/** Turns a message of the server into a sentence. A first word that is a key or a name keeps its case. */
export function sentence(message: string): string {
	const text = /^[a-z]+ /.test(message) ? message[0]!.toUpperCase() + message.slice(1) : message
	return /[.!?。]$/.test(text) ? text : text + '.'
}

/** Converts the UTC times in a sentence from the broker to the format and the time zone of all other times. */
export const withLocalTimes = (text: string) => text.replace(/\b(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(?::\d\d)?)(?: UTC|Z)/g, (_, day: string, clock: string) => moment(`${day}T${clock}Z`))
