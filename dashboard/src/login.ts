// The current login. The token is kept in session storage, so it lasts as long as the tab. A new tab gets it from an open one.
import { ref, shallowRef, watch } from 'vue'
import { editedDrafts } from './drafts'
import type { components } from './gen/lacewing'

export type Login = components['schemas']['Login']

const key = 'lacewing.token'
const laterKey = 'lacewing.password_later'

export const token = ref(sessionStorage.getItem(key) ?? '')
export const login = shallowRef<Login>()

/** Whether the user postponed changing the default password, which scripts may still use. The overview keeps it on its checklist. */
export const later = ref(sessionStorage.getItem(laterKey) === 'true')
watch(later, (value) => sessionStorage.setItem(laterKey, String(value)))

/** Whether the node has ended the login. */
export const expired = ref(false)
/** The expired login whose page has a draft. That page is hidden until the same user logs in again. */
export const suspended = shallowRef<Login>()

export type Role = NonNullable<Login['role']>

/** Whether the user's role includes another. It only decides what is shown; the node enforces the roles. */
export function can(needed: Role): boolean {
	const role = (login.value ?? suspended.value)?.role
	return role === needed || role === 'admin' || (role === 'operator' && (needed === 'viewer' || needed === 'publisher'))
}

function storeToken(value: string) {
	token.value = value
	sessionStorage.setItem(key, value)
}

export function enter(answer: Login) {
	if (answer.token) storeToken(answer.token)
	login.value = answer
	expired.value = false
	suspended.value = undefined
}

function forget() {
	token.value = ''
	login.value = undefined
	if (!suspended.value) later.value = false
	sessionStorage.removeItem(key)
}

export function expire() {
	expired.value = true
	if (editedDrafts().length) suspended.value ??= login.value
	forget()
}

type TabMessage = { kind: 'opened' } | { kind: 'login'; token: string; later: boolean } | { kind: 'logout'; username?: string }

// One origin can serve the consoles of several clusters under different paths.
const tabs = new BroadcastChannel(`${key} ${location.pathname}`)
const tell = (message: TabMessage) => tabs.postMessage(message)

export function leave() {
	tell({ kind: 'logout', username: login.value?.username })
	forget()
}

let wantsLogin = !token.value && !new URLSearchParams(location.search).has('state') // a single sign-on brings its own
watch(token, () => (wantsLogin = false), { flush: 'sync' })
if (wantsLogin) tell({ kind: 'opened' })

tabs.onmessage = ({ data }: MessageEvent<TabMessage>) => {
	if (data.kind === 'opened' && login.value) tell({ kind: 'login', token: token.value, later: later.value })
	if (data.kind === 'logout' && login.value && data.username === login.value.username) expire()
	if (data.kind === 'login' && wantsLogin) {
		later.value = data.later
		storeToken(data.token)
	}
}
