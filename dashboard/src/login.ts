// The current login. The token is kept in session storage, so it lasts as long as the tab.
import { ref, shallowRef } from 'vue'
import type { components } from './gen/lacewing'

export type Login = components['schemas']['Login']

const key = 'lacewing.token'

export const token = ref(sessionStorage.getItem(key) ?? '')
export const login = shallowRef<Login>()

/** Whether the user postponed changing the default password, which scripts may still use. The overview keeps its alert. */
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
