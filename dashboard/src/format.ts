// Numbers, times and sizes, as the reader's language writes them. What is absent is a dash.
import { locale } from './texts'

const none = '–'
const whole = new Intl.NumberFormat(locale, { maximumFractionDigits: 0 })
const fine = new Intl.NumberFormat(locale, { maximumFractionDigits: 1 })
const time = new Intl.DateTimeFormat(locale, { timeStyle: 'medium' })
const exact = new Intl.DateTimeFormat(locale, { hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3 })
const date = new Intl.DateTimeFormat(locale, { dateStyle: 'medium', timeStyle: 'medium' })

const unit = (name: string) => new Intl.NumberFormat(locale, { style: 'unit', unit: name, unitDisplay: 'short', maximumFractionDigits: 0 })
const units = { day: unit('day'), hour: unit('hour'), minute: unit('minute'), second: unit('second'), ms: unit('millisecond') }

export const count = (n?: number) => (n === undefined ? none : whole.format(n))

/** Something for each second; small ones with a decimal. */
export const rate = (n?: number) => (n === undefined ? none : n > 0 && n < 0.1 ? '<' + fine.format(0.1) : (n < 10 ? fine : whole).format(n))

export const share = (n?: number) => (n === undefined ? none : `${whole.format(n * 100)} %`)

export const millis = (n?: number) => (n === undefined ? none : n >= 10000 ? span(n / 1000) : units.ms.format(n))

/** A length of time in its largest unit that is at least 2, so that no figure is off by half. */
export function span(seconds?: number): string {
	if (seconds === undefined) return none
	if (seconds >= 2 * 86400) return units.day.format(seconds / 86400)
	if (seconds >= 2 * 3600) return units.hour.format(seconds / 3600)
	if (seconds >= 120) return units.minute.format(seconds / 60)
	return units.second.format(Math.max(0, seconds))
}

/** How long ago something was. */
export const since = (at?: string) => (at === undefined ? none : span((Date.now() - Date.parse(at)) / 1000))

/** A moment: the time, and the day where it is not today. */
export function moment(at?: string): string {
	if (at === undefined) return none
	const d = new Date(at)
	return (d.toDateString() === new Date().toDateString() ? time : date).format(d)
}

/** A time of today with its thousandths, for what comes quickly. */
export const clock = (at: string) => exact.format(new Date(at))

export function bytes(n?: number): string {
	if (n === undefined) return none
	let i = 0
	for (; n >= 1000 && i < 4; i++) n /= 1000
	return `${(i && n < 10 ? fine : whole).format(n)} ${['B', 'kB', 'MB', 'GB', 'TB'][i]}`
}

/** A text in pieces: what is written as it is, and the codes of characters that would not be seen, or would turn the line. */
export function pieces(text: string): { text: string; code: boolean }[] {
	return text
		.split(/([\p{C}\p{Zl}\p{Zp}]+)/u)
		.map((part, i) => ({ text: i % 2 ? [...part].map((c) => `U+${c.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`).join(' ') : part, code: i % 2 === 1 }))
		.filter((part) => part.text)
}

/** The same in one string, for titles and questions. */
export const plain = (text: string) => pieces(text).map((p) => (p.code ? `[${p.text}]` : p.text)).join('')

/** A payload: its text, or its bytes where it is none. */
export function payload(base64: string): string {
	const raw = Uint8Array.from(atob(base64), (c) => c.charCodeAt(0))
	try {
		return new TextDecoder('utf-8', { fatal: true }).decode(raw)
	} catch {
		return [...raw.subarray(0, 64)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ') + (raw.length > 64 ? ' …' : '')
	}
}
