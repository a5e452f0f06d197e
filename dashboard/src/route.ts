// The address within the page: #/view/id?name=value.
import { shallowRef, type Component } from 'vue'

/** The views in the order of the navigation. A view is views/NAME.vue. */
export const menu = ['now', 'clients', 'queues', 'topics', 'subscriptions', 'why', 'cluster', 'access', 'plugins', 'connectors', 'listeners', 'settings', 'history'] as const

// All at once: they are small, and after an update there is no file to miss.
const files = import.meta.glob<Component>('./views/*.vue', { eager: true, import: 'default' })

/** A view; undefined where there is none of that name. */
export const view = (name: string) => files[`./views/${name}.vue`]

export interface Route {
	view: string
	/** What the view is about, a client id for example. */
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
		// An address that was typed by hand may not be percent-encoded.
	}
	return { view: name || 'now', id: plain, query: Object.fromEntries(new URLSearchParams(query)) }
}

export const route = shallowRef(read())
window.addEventListener('hashchange', () => (route.value = read()))

/** The address of a view, for `href`. Empty values are left out. */
export function to(name: string, id = '', query: Record<string, string | undefined> = {}): string {
	const pairs = Object.entries(query).filter((pair): pair is [string, string] => !!pair[1])
	return `#/${name}${id && '/' + encodeURIComponent(id)}${pairs.length ? '?' + new URLSearchParams(pairs) : ''}`
}

/** Changes parts of the query of the view that is open, without a new entry in the browser's history. */
export function refine(query: Record<string, string | undefined>) {
	history.replaceState(null, '', to(route.value.view, route.value.id, { ...route.value.query, ...query }))
	route.value = read()
}
