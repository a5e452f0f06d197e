// Topic filters.

export const hasWildcard = (filter: string) => /(^|\/)[+#](\/|$)/.test(filter)
