// Routing by URL fragment: #/view/id?name=value.
import { computed, shallowRef } from 'vue'
import { confirmDiscard, editedDrafts } from './drafts'
import { warnings } from './feedback'
import type { Texts } from './texts/en'

export type ViewName = keyof Texts['menu']

/** The former addresses of views, so that bookmarks keep working. */
const moved = new Map([['now', 'overview'], ['why', 'explain'], ['history', 'metrics'], ['cluster', 'nodes'], ['access', 'admins'], ['access/users', 'admins'], ['access/apps', 'keys'], ['access/devices', 'devices'], ['access/bans', 'bans'], ['access/rules', 'acl']])

export interface Route {
	view: string
	/** The subject of the view, such as a client ID. */
	id: string
	query: Record<string, string>
}

function read(hash = location.hash): Route {
	const [path = '', query = ''] = hash.replace(/^#\/?/, '').split(/\?(.*)/s)
	const [name = '', id = ''] = (moved.get(path) ?? path).split('/', 2)
	let plain = id
	try {
		plain = decodeURIComponent(id)
	} catch {
		// A URL that was typed by hand may not be percent-encoded.
	}
	return { view: name, id: plain, query: Object.fromEntries(new URLSearchParams(query)) }
}

export const route = shallowRef(read())

function losesDraft(next: Route) {
	const now = route.value
	return editedDrafts().some(({ parameters }) => now.view !== next.view || now.id !== next.id || parameters.some((name) => now.query[name] !== next.query[name]))
}

window.addEventListener('hashchange', async () => {
	const { view, id, query } = route.value
	if (losesDraft(read()) && !(await confirmDiscard())) return history.pushState(null, '', to(view as ViewName, id, query))
	route.value = read()
	warnings.value = [] // they concern the page that the user has left
})

/** Opens a URL without asking about drafts, after their object has been saved or deleted. The warnings of that change stay. */
export function proceed(hash: string) {
	if (hash !== location.hash) history.pushState(null, '', hash)
	route.value = read()
}

/** Returns the URL of a view, for `href`. Empty query values are omitted. */
export function to(name: ViewName, id = '', query: Record<string, string | undefined> = {}): string {
	const pairs = Object.entries(query).filter((pair): pair is [string, string] => !!pair[1])
	return `#/${name}${id && '/' + encodeURIComponent(id)}${pairs.length ? '?' + new URLSearchParams(pairs) : ''}`
}

/** Updates query parameters of the current view without adding a browser history entry. */
export function refine(query: Record<string, string | undefined>) {
	const hash = to(route.value.view as ViewName, route.value.id, { ...route.value.query, ...query })
	function show() {
		history.replaceState(null, '', hash)
		route.value = read()
	}
	if (losesDraft(read(hash))) confirmDiscard().then((discard) => discard && show())
	else show()
}

/** Returns a writable reference to a query parameter. The parameter is omitted while it has its default value. */
export function parameter<T extends string = string>(name: string, fallback: NoInfer<T>, allowed?: readonly string[]) {
	return computed<T>({
		get() {
			const value = route.value.query[name]
			return value !== undefined && (!allowed || allowed.includes(value)) ? (value as T) : fallback
		},
		set: (value) => refine({ [name]: value === fallback ? undefined : value }),
	})
}
