// Routing by URL fragment: #/view/id?name=value.
import { shallowRef, type Component } from 'vue'

/** The views in menu order. Each view is the file views/NAME.vue. */
export const menu = ['now', 'clients', 'queues', 'topics', 'subscriptions', 'why', 'cluster', 'access', 'plugins', 'connectors', 'listeners', 'settings', 'history'] as const

// The views are bundled together: they are small, and a lazily loaded file could be gone after an upgrade.
const files = import.meta.glob<Component>('./views/*.vue', { eager: true, import: 'default' })

/** Returns the component of a view, or undefined if there is no such view. */
export const view = (name: string) => files[`./views/${name}.vue`]

export interface Route {
	view: string
	/** The subject of the view, such as a client ID. */
	id: string
	query: Record<string, string>
}

function read(): Route {
	const [path = '', query = ''] = location.hash.replace(/^#\/?/, '').split(/\?(.*)/s)
	const [name = '', id = ''] = path.split('/', 2)
	let plain = id
	try {
		plain = decodeURIComponent(id)
	} catch {
		// A URL that was typed by hand may not be percent-encoded.
	}
	return { view: name || 'now', id: plain, query: Object.fromEntries(new URLSearchParams(query)) }
}

export const route = shallowRef(read())
window.addEventListener('hashchange', () => (route.value = read()))

/** Returns the URL of a view, for `href`. Empty query values are omitted. */
export function to(name: string, id = '', query: Record<string, string | undefined> = {}): string {
	const pairs = Object.entries(query).filter((pair): pair is [string, string] => !!pair[1])
	return `#/${name}${id && '/' + encodeURIComponent(id)}${pairs.length ? '?' + new URLSearchParams(pairs) : ''}`
}

/** Updates query parameters of the current view without adding a browser history entry. */
export function refine(query: Record<string, string | undefined>) {
	history.replaceState(null, '', to(route.value.view, route.value.id, { ...route.value.query, ...query }))
	route.value = read()
}
