// The views and the menu. Each view is the file views/NAME.vue, and is loaded when it is first opened.
import { defineAsyncComponent, type Component } from 'vue'
import { can, type Role } from '../login'
import type { ViewName } from '../route'
import type { Texts } from '../texts/en'
import type { IconName } from '../ui/Icon.vue'
import Unreachable from './Unreachable.vue'

interface View {
	/** Views with a section are listed in the menu. */
	section?: keyof Texts['sections'] | 'top'
	icon?: IconName
	/** The role that the view needs. The default is viewer. */
	role?: Role
	/** Another role that may open it. */
	also?: Role
	/** The menu entry to highlight for a view that has none of its own. */
	parent?: ViewName
	/** Whether the view stays mounted when only the ID in its address changes. */
	persists?: boolean
}

export const views: Record<ViewName, View> = {
	overview: { section: 'top', icon: 'overview' },
	start: { parent: 'overview', icon: 'shield' },
	metrics: { section: 'top', icon: 'chart' },
	events: { section: 'top', icon: 'activity' },
	clients: { section: 'traffic', icon: 'cable' },
	client: { parent: 'clients' },
	topics: { section: 'traffic', icon: 'tree', persists: true },
	streams: { section: 'traffic', icon: 'history' },
	stream: { parent: 'streams' },
	subscriptions: { section: 'traffic', icon: 'rss' },
	queues: { section: 'traffic', icon: 'layers' },
	usage: { section: 'traffic', icon: 'disk' },
	explain: { section: 'traffic', icon: 'route' },
	mqtt: { section: 'traffic', icon: 'terminal', role: 'publisher' },
	rules: { section: 'integration', icon: 'workflow', role: 'admin' },
	rule: { parent: 'rules', role: 'admin' },
	sinks: { section: 'integration', icon: 'database', role: 'admin' },
	sink: { parent: 'sinks', role: 'admin' },
	schemas: { section: 'integration', icon: 'braces', role: 'admin' },
	connectors: { section: 'integration', icon: 'exchange' },
	bridge: { parent: 'connectors' },
	webhook: { parent: 'connectors' },
	letters: { parent: 'connectors', role: 'operator' },
	sites: { section: 'integration', icon: 'site' },
	devices: { section: 'security', icon: 'device', also: 'provisioner' },
	device: { parent: 'devices', also: 'provisioner' },
	tenants: { section: 'security', icon: 'users' },
	acl: { section: 'security', icon: 'shield', also: 'provisioner' },
	bans: { section: 'security', icon: 'ban', also: 'provisioner' },
	certificates: { section: 'security', icon: 'certificate' },
	nodes: { section: 'cluster', icon: 'server' },
	listeners: { section: 'cluster', icon: 'radio' },
	listener: { parent: 'listeners', role: 'admin' },
	plugins: { section: 'cluster', icon: 'plugin' },
	settings: { section: 'cluster', icon: 'settings' },
	backup: { section: 'cluster', icon: 'archive', role: 'admin' },
	admins: { section: 'team', icon: 'users' },
	keys: { section: 'team', icon: 'key' },
	audit: { section: 'team', icon: 'log', role: 'admin' },
}

export const isView = (name: string): name is ViewName => Object.hasOwn(views, name)
export const allowed = (name: ViewName) => [views[name].role ?? 'viewer', views[name].also].some((role) => role && can(role))

/** Returns the menu entries that the user's role allows, in order. */
export const menu = () => (Object.keys(views) as ViewName[]).filter((name) => views[name].section && allowed(name))

const files = import.meta.glob<Component>('../views/*.vue', { import: 'default' })
const components = new Map(Object.entries(files).map(([path, load]) => [path, defineAsyncComponent(() => load().catch(() => Unreachable))]))
export const component = (name: ViewName) => components.get(`../views/${name}.vue`)
