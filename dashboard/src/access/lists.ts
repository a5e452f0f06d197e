// The rules of a list or a group as text, with one rule on each line.
import { ApiError, type Schemas } from '../api'
import { t } from '../texts'

export type Rule = Schemas['ListRule']

export const lineOf = (r: Rule) => `${r.permission} ${r.action.replace('_no_retain', ' no-retain')} ${r.topic}`

/** The line of each parsed rule. */
const lines = new WeakMap<Rule, number>()

function atLine(rule: Rule, line: number) {
	lines.set(rule, line)
	return [rule]
}

/** Parses an edited text of the stored rules. */
export function parseRules(text: string, stored: Rule[] = []): Rule[] {
	return text.split('\n').flatMap((line, i) => {
		const unchanged = stored.find((rule) => lineOf(rule) === line)
		if (unchanged) return atLine({ ...unchanged }, i + 1) // its topic may begin or end with a space
		const [, permission, action, noRetain, topic] = /^\s*(allow|deny)\s+(publish|subscribe|all)\s+([Nn][Oo][-_]?(?:[Rr]etain|RETAIN)\s+)?(\S.*?)\s*$/.exec(line) ?? []
		if (topic && !/(^|\s)no[-_]?retain$/i.test(topic)) return atLine({ permission, action: noRetain ? `${action}_no_retain` : action, topic } as Rule, i + 1)
		if (line.trim()) throw new ApiError(400, t.lists.invalid(i + 1))
		return []
	})
}

/** The broker counts the rules of a request, which lacks the empty and the unchanged lines. This names their lines instead. */
export const withLines = (message: string, sent: Rule[]) =>
	message.replace(/\brule (\d+)(?=[: ])/g, (text, n: string) => {
		const line = lines.get(sent[Number(n) - 1]!)
		return line ? `line ${line}` : text
	})

/** For `catch`: applies `withLines` to the error of a request. */
export const blameLines = (sent: Rule[]) => (fault: Error) => {
	fault.message = withLines(fault.message, sent)
	throw fault
}
