// Topic filters.

export const hasWildcard = (filter: string) => /(^|\/)[+#](\/|$)/.test(filter)

/** Returns the filter that matches the topics that two filters both match, or undefined if there are none. */
export function intersect(a: string, b: string): string | undefined {
	if (a.startsWith('$') !== b.startsWith('$')) return undefined // a wildcard does not match a leading $
	const [left, right] = [a.split('/'), b.split('/')]
	const shared: string[] = []
	for (let i = 0; i < Math.max(left.length, right.length); i++) {
		const [x, y] = [left[i], right[i]]
		if (x === '#' || y === '#') return [...shared, ...(x === '#' ? right : left).slice(i)].join('/')
		if (x === undefined || y === undefined || (x !== y && x !== '+' && y !== '+')) return undefined
		shared.push(x === '+' ? y : x)
	}
	return shared.join('/')
}

/** Omits each filter that another one covers or repeats. */
export const mergeFilters = (filters: string[]) => [...new Set(filters)].filter((one, _, all) => !all.some((other) => other !== one && intersect(other, one) === one))

/** Reads a list of filters that are separated by line breaks or commas. A line that is a stored filter keeps its commas and spaces. */
export const splitFilters = (text: string, stored: string[] = []) =>
	text
		.split('\n')
		.flatMap((line) => (stored.includes(line) ? line : line.split(',').map((filter) => filter.trim())))
		.filter(Boolean)
