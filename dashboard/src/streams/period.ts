// A period is text, so that it fits in a URL: a duration before now such as 1h, `all`, or two times separated by a slash.
import type { DialogField } from '../feedback'
import { t } from '../texts'
import { amountOf } from '../units'

export interface Bounds {
	since?: string
	/** Exclusive. It is absent if the period includes the present. */
	until?: string
}

const iso = (time: number | string) => new Date(time).toISOString()

/** Returns the period between two times, given in Unix milliseconds or as text. */
export const between = (since: number | string, until: number | string) => `${iso(since)}/${iso(until)}`

/** Returns the bounds of a period. Text that is not a period has none, like `all`. */
export function boundsOf(period: string, now = Date.now()): Bounds {
	const length = amountOf('duration', period)
	if (length) return { since: iso(Math.max(0, now - length)) }
	const [since = NaN, until = NaN] = period.split('/').map(Date.parse)
	return since < until ? { since: iso(since), until: iso(until) } : {}
}

/** Formats whole Unix seconds in the browser's time zone, for a datetime-local input. */
function local(seconds: number): string {
	const date = new Date(seconds * 1000)
	return iso(date.getTime() - date.getTimezoneOffset() * 60_000).slice(0, 19)
}

/** Returns the dialog fields for the bounds of a period. They default to the last 24 hours. */
export function boundsFields({ since, until }: Bounds): Record<keyof Bounds, DialogField<keyof Bounds>> {
	const end = Math.ceil((until ? Date.parse(until) : Date.now()) / 1000)
	const start = since ? Math.floor(Date.parse(since) / 1000) : end - 86400
	return {
		since: { label: t.streams.since, type: 'datetime-local', value: local(start), required: true },
		until: { label: t.streams.until, type: 'datetime-local', value: local(end), required: true, hint: t.streams.local_time, check: (until, { since }) => Date.parse(until) <= Date.parse(since) && t.streams.backward },
	}
}
