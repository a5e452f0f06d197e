// The web hook's rules, which are one JSON setting for each event and topic filter.
import { parseJson } from '../format'
import type { Values } from '../settings/entries'
import { intersect } from '../topics/filters'

export const events = ['client.connected', 'client.disconnected', 'client.subscribe', 'client.unsubscribe', 'session.created', 'session.subscribed', 'session.unsubscribed', 'session.terminated', 'message.publish', 'message.delivered', 'message.acked']

const prefix = 'web.hook.rule.'
/** A rule that posts nothing. */
const off = 'off'
const isRule = (key: string) => key.startsWith(prefix)
const actionOf = (event: string) => `on_${event.replace('.', '_')}`

/** Returns the settings with the rules that apply if none is set: one for each event. */
const withDefaults = (values: Values): Values =>
	Object.keys(values).some(isRule) ? values : { ...values, ...Object.fromEntries(events.map((event) => [`${prefix}${event}.1`, JSON.stringify({ action: actionOf(event) })])) }

const keysOf = (values: Values, event: string) => Object.keys(values).filter((key) => key.replace('.message.deliver.', '.message.delivered.').startsWith(`${prefix}${event}.`))

export function rulesOf(values: Values, event: string) {
	const all = withDefaults(values)
	return keysOf(all, event).flatMap((key) => (all[key] && all[key] !== off ? ((parseJson(all[key]) ?? {}) as { action?: string; topic?: string }) : []))
}

/** Returns the settings with one rule of the event for each topic filter. An undefined filter matches all topics. */
export function withRules(values: Values, event: string, topics: (string | undefined)[]): Values {
	const all = withDefaults(values)
	const action = rulesOf(all, event)[0]?.action ?? actionOf(event)
	const replaced = keysOf(all, event)
	const entries = Object.entries(all).filter(([key, text]) => !replaced.includes(key) && !(isRule(key) && text === off))
	entries.push(...topics.map((topic, i): [string, string] => [`${prefix}${event}.${i + 1}`, JSON.stringify({ action, topic })]))
	if (!entries.some(([key, text]) => isRule(key) && text)) entries.push([`${prefix}${event}.1`, off]) // without any rule, all events are posted
	return Object.fromEntries(entries)
}

/** Returns the events, each with its topic filter if it has one, that are posted with the settings `after` and not with `before`. */
export function addedEvents(before: Values, after: Values): string[] {
	return events.flatMap((event) => {
		const isPosted = (filter?: string) => rulesOf(before, event).some(({ topic }) => !topic || intersect(topic, filter || '#') === (filter || '#'))
		return rulesOf(after, event).filter(({ topic }) => !isPosted(topic)).map(({ topic }) => (topic ? `${event} (${topic})` : event))
	})
}
