// Durations and sizes in the syntax of the configuration file, such as 30s and 8MB.

export const units = {
	duration: { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 },
	bytesize: { B: 1, KB: 2 ** 10, MB: 2 ** 20, GB: 2 ** 30 },
} satisfies Record<string, Record<string, number>>
export type Measure = keyof typeof units

/** Writes a number of milliseconds or bytes in the largest unit that divides it. */
export function withUnit(measure: Measure, amount: number): string {
	const all = Object.entries(units[measure])
	const [unit, size] = amount ? (all.findLast(([, size]) => amount % size === 0) ?? all[0]!) : all[measure === 'duration' ? 1 : 0]!
	return `${amount / size}${unit}`
}

/** Returns the milliseconds or bytes of a text such as 1h30m, or undefined if it is not one. */
export function amountOf(measure: Measure, text: string): number | undefined {
	if (!/^(\d+(\.\d+)? ?[a-z]+)*(\d+)?$/i.test(text) || !text) return undefined
	let sum = 0
	for (const [, number, unit] of text.matchAll(/([\d.]+)\s*([a-z]*)/gi)) {
		const size = unit ? Object.entries(units[measure]).find(([name]) => name.toLowerCase() === unit.toLowerCase())?.[1] : 1
		if (size === undefined) return undefined
		sum += Number(number) * size
	}
	return sum
}

/** Converts a value of a configuration type to one spelling, so that 30000 and 30s, or on and true, compare equal. */
export function normalize(type: string, text: string): string {
	if (text === '') return type === 'flag' ? 'false' : ''
	switch (type) {
		case 'duration':
		case 'bytesize': {
			const amount = amountOf(type, text)
			return amount === undefined ? text : withUnit(type, amount)
		}
		case 'flag':
			return String(/^(on|true|yes)$/i.test(text))
		case 'percent':
			return text.endsWith('%') ? text : `${Number((Number(text) * 100).toFixed(2))}%`
		case 'float':
			return String(Number(text))
		case 'list':
			return text.split(/\s*,\s*/).join(',')
	}
	return text
}
