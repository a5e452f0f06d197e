// Presentation of an alert: its subjects, its description, and the link to the view that deals with it.
import { alarmViews } from './alarms.gen'
import type { Schemas } from './api'
import { cluster } from './cluster'
import { withPages } from './commands'
import { withLocalTimes } from './format'
import { can } from './login'
import { to, type ViewName } from './route'
import { allowed } from './shell/views'
import { t } from './texts'

export type Alert = Schemas['Trouble']

/** Returns the names that an alert is about: a client and its topic, a user, or a component and its node. */
export function subjects({ kind, client_id, username, topic, name, node }: Alert): string[] {
	if (kind === 'busy_topic') return [topic ?? '']
	if (kind === 'refused_logins') return [username || client_id || name].filter((subject) => subject !== undefined)
	if (client_id !== undefined) return topic === undefined ? [client_id] : [client_id, topic]
	return (kind === 'alarm' ? [node] : [name, node]).filter((subject) => subject !== undefined)
}

/**
 * Returns a summary of an alert in the user's language, if that is not English. Only the API's message has the cause and the names, so it
 * is always shown too.
 */
export function summary({ kind, name = '', severity, figures, node }: Alert): string | undefined {
	const alarm = name.split('.')[0]! // as in disk_hung.NODE
	if (kind === 'alarm') return Object.hasOwn(t.now.alarms, alarm) ? t.now.alarms[alarm] : undefined
	const isTiebreaker = cluster().nodes.data.value?.items.some((n) => n.node === node && n.tiebreaker)
	return t.now.sentences[kind]?.({ ...figures, tiebreaker: Number(!!isTiebreaker) }, severity === 'critical')
}

/** Returns the message of an alert with local times, and with pages in place of commands. */
export const messageOf = ({ message }: Alert) => withPages(withLocalTimes(message))

/** The plugins that have a view of their own. */
const pluginViews = new Map<string, ViewName>([
	['bridge_mqtt', 'connectors'],
	['web_hook', 'connectors'],
	['rule_engine', 'sinks'],
])

/** Returns the view that deals with an alarm. Alarms about queues are shared by all connectors, but sinks have their own view. */
function alarmView(id: string): ViewName | undefined {
	const alarm = id.split('.')[0]!
	if (alarm === 'store_large_queues' || alarm === 'pool_limit') return 'usage'
	const view = alarmViews.get(alarm)
	return view === 'connectors' && /[./]sink\//.test(id) ? 'sinks' : view
}

/** Returns the link to the view where the alert can be investigated or fixed, unless the user's role cannot open it. */
export function next({ kind, figures, client_id, username, topic, name = '' }: Alert): { href: string; text: string } | undefined {
	const step = t.now.next
	const queue = kind === 'alarm' && /^dead_letters\.(.+)/.exec(name)?.[1]
	if (queue && allowed('letters')) return { href: to('letters', queue), text: step.page(t.menu.letters) }
	const validation = kind === 'alarm' && /^validation_failures\.(.+)/.exec(name)?.[1]
	if (validation && allowed('schemas')) return { href: to('schemas', '', { failures: validation }), text: step.page(t.menu.schemas) }
	const view = kind === 'alarm' ? alarmView(name) : kind === 'plugin_unhealthy' && pluginViews.get(name)
	if (view && !allowed(view)) return undefined
	if (view) return { href: to(view), text: step.page(t.menu[view]) }
	switch (kind) {
		case 'busy_topic':
			return { href: to('topics', topic), text: step.topic }
		case 'refused_logins':
			return username ? { href: to('events', '', { username }), text: step.user } : { href: to('events', '', { kind: 'refused_login' }), text: step.events }
		case 'refused_topics':
			if (figures.subscribe) return client_id && can('operator') ? { href: to('acl', '', { tab: 'test', client_id, username, topic }), text: t.access.may } : { href: to('events', '', { kind: 'refused_subscribe' }), text: step.events }
			return client_id ? { href: to('explain', '', { publisher: client_id, topic }), text: step.why } : { href: to('events', '', { kind: 'refused_publish' }), text: step.events }
		case 'disk_full':
		case 'memory_high':
			return { href: to('usage', '', { resource: kind === 'memory_high' ? 'memory' : undefined }), text: step.page(t.menu.usage) }
		case 'certificate_ends':
			return { href: to('certificates'), text: step.certificates }
		case 'plugin_unhealthy':
			return { href: to('plugins', name && `emqx_${name}`), text: step.plugins }
		case 'default_password':
			return { href: to('start'), text: step.password }
	}
	if (client_id) return { href: to('client', client_id), text: step.client }
	// Without a client ID, the alert summarizes many clients.
	if (kind === 'slow_consumer') return { href: to('clients', '', { state: 'online', sort: 'queue' }), text: step.clients }
	if (kind === 'queue_full' && figures.lost) return { href: to('events', '', { kind: 'dropped' }), text: step.events } // the sessions may have ended
	if (kind === 'queue_full') return { href: to('clients', '', { state: 'offline', sort: 'queue' }), text: step.clients }
	if (kind === 'reconnects') return { href: to('clients', '', { sort: 'reconnects' }), text: step.clients }
	return { href: to('nodes'), text: step.cluster }
}
