// The pages that the search finds.
import { to, type ViewName } from '../route'
import { t } from '../texts'
import { menu, views } from './views'

/** Terms that are not in the title of their page. They are the same in every language. */
const keywords: Partial<Record<ViewName, string>> = {
	overview: 'alerts alarms health dashboard',
	start: 'checklist',
	clients: 'connections sessions kick',
	topics: 'retained messages',
	streams: 'history replay',
	mqtt: 'publish subscribe websocket',
	rules: 'sql',
	sinks: 'postgresql mysql influxdb kafka http database',
	schemas: 'validation protobuf json',
	connectors: 'webhooks dead letters',
	sites: 'hub edge reports backlog',
	devices: 'authentication anonymous passwords login',
	acl: 'acl authorization permissions groups members owners',
	bans: 'blocklist blacklist',
	certificates: 'tls ssl acme',
	nodes: 'cluster drain replication',
	listeners: 'tls ssl ports websocket',
	plugins: 'authentication gateways',
	settings: 'configuration zones',
	admins: 'roles accounts',
	keys: 'applications tokens',
}

const fold = (text: string) => text.toLowerCase().replace(/[\s_-]/g, '')

/** Returns the menu entries and plugins that match a text, beginning with matches in a title. */
export function findPages(text: string) {
	const has = (words = '') => fold(words).includes(fold(text))
	const hasKeyword = (name: ViewName) => ` ${keywords[name] ?? ''}`.includes(` ${text.toLowerCase()}`)
	const pages: ViewName[] = text ? [...menu(), 'start'] : menu()
	const names = new Set([...pages.filter((name) => has(t.menu[name])), ...pages.filter(hasKeyword)])
	const plugins = Object.entries(t.plugins.known).filter(([name, [title]]) => text.length > 2 && (has(name) || has(title)))
	return [
		...[...names].map((name) => ({ icon: views[name].icon!, text: t.menu[name], kind: t.shell.page, href: to(name) })),
		...plugins.map(([name, [title = name]]) => ({ icon: views.plugins.icon!, text: title, kind: t.plugins.plugin, href: to('plugins', `emqx_${name}`) })),
	]
}
