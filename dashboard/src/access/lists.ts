// The rules of a list or a group as text, with one rule on each line.
import { ApiError, type Schemas } from '../api'
import { t } from '../texts'

export type Rule = Schemas['ListRule']

export const lineOf = (r: Rule) => `${r.permission} ${r.action.replace('_no_retain', ' no-retain')} ${r.topic}`

/** Parses an edited text of the stored rules. */
export function parseRules(text: string, stored: Rule[] = []): Rule[] {
	return text.split('\n').flatMap((line, i) => {
		const unchanged = stored.find((rule) => lineOf(rule) === line)
		if (unchanged) return [unchanged] // its topic may begin or end with a space
		const [, permission, action, noRetain, topic] = /^\s*(allow|deny)\s+(publish|subscribe|all)\s+([Nn][Oo][-_]?(?:[Rr]etain|RETAIN)\s+)?(\S.*?)\s*$/.exec(line) ?? []
		if (topic && !/(^|\s)no[-_]?retain$/i.test(topic)) return [{ permission, action: noRetain ? `${action}_no_retain` : action, topic } as Rule]
		if (line.trim()) throw new ApiError(400, t.lists.invalid(i + 1))
		return []
	})
}
