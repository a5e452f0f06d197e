<script setup lang="ts">
import { computed, onMounted, onUnmounted, ref, watch } from 'vue'
import { unwrap, lacewing } from './api'
import { enter, later, login, suspended, token } from './login'
import Frame from './shell/Frame.vue'
import Login from './shell/Login.vue'
import { t } from './texts'
import Empty from './ui/Empty.vue'

const loginError = ref('') // the error that keeps the login from being verified

// The node replaces a token that is past half its lifetime, so an active user stays logged in. The response also
// carries the user's current role, which decides the buttons that the pages show.
async function renew() {
	if (!token.value || (document.hidden && login.value)) return
	try {
		const asked = token.value
		const answer = await unwrap(lacewing.GET('/login'))
		if (token.value === asked) enter(answer) // the user may have logged out meanwhile
	} catch (fault) {
		if (login.value || !token.value) return // the view reports the error, or the user was logged out
		loginError.value = (fault as Error).message
		setTimeout(renew, 3000)
	}
}
let timer: ReturnType<typeof setInterval>
onMounted(() => {
	renew()
	timer = setInterval(renew, 10_000)
})
onUnmounted(() => clearInterval(timer))
watch(token, () => !login.value && renew()) // another tab has shared its login

const needsLogin = computed(() => !token.value || (login.value?.default_password && !later.value))
const owner = computed(() => suspended.value ?? (needsLogin.value ? undefined : login.value))
</script>

<template>
	<Login v-if="needsLogin" />
	<main v-else-if="!owner"><Empty :text="loginError || t.common.loading" /></main>
	<Frame v-if="owner" v-show="!suspended" :key="[owner.source, owner.role, owner.username].join()" />
</template>
