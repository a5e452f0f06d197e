// Who is logged in. The token lives as long as the tab.
import { ref, shallowRef } from 'vue'
import type { components } from './gen/lacewing'

export type Login = components['schemas']['Login']

const key = 'lacewing.token'

export const token = ref(sessionStorage.getItem(key) ?? '')
export const login = shallowRef<Login>()

/** The well-known password may stay for this visit: scripts may still have it. Now says so as long as it does. */
export const later = ref(false)

export function enter(answer: Login) {
	if (answer.token) {
		token.value = answer.token
		sessionStorage.setItem(key, answer.token)
	}
	login.value = answer
}

export function leave() {
	token.value = ''
	login.value = undefined
	sessionStorage.removeItem(key)
}
