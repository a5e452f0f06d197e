<script setup lang="ts">
import { computed, onMounted, onUnmounted, ref, watch } from 'vue'
import { unwrap, lacewing, missing } from './api'
import { enter, later, leave, login, token } from './login'
import Login from './parts/Login.vue'
import ConfirmDialog from './parts/ConfirmDialog.vue'
import State from './parts/State.vue'
import { menu, route, to, view } from './route'
import { toast } from './feedback'
import { choose, language, languages, t } from './texts'

const loginError = ref('') // the error that keeps the login from being verified
const open = ref(false) // whether the menu is expanded on a narrow screen
const component = computed(() => view(route.value.view))
const other = Object.entries(languages).filter(([name]) => name !== language)

// The node replaces a token that is past half its lifetime, so an active user stays logged in.
async function renew() {
	if (!token.value || document.hidden) return
	try {
		enter(await unwrap(lacewing.GET('/login')))
	} catch (fault) {
		if (login.value || !token.value) return // the view reports the error, or the user was logged out
		loginError.value = (fault as Error).message
		setTimeout(renew, 3000)
	}
}
let timer: ReturnType<typeof setInterval>
onMounted(() => {
	renew()
	timer = setInterval(renew, 5 * 60_000)
})
onUnmounted(() => clearInterval(timer))

async function logOut() {
	await lacewing.DELETE('/login').catch(() => {})
	leave()
}

watch(
	route,
	({ view: name, id }, before) => {
		document.title = `${id || (t.menu as Record<string, string>)[name] || ''} · Lacewing`
		open.value = false
		if (before && before.view + before.id !== name + id) scrollTo(0, 0)
	},
	{ immediate: true },
)
</script>

<template>
	<Login v-if="!token || (login?.default_password && !later)" />
	<template v-else-if="login">
		<a class="skip" href="#main" @click.prevent="($refs.main as HTMLElement).focus()">{{ t.common.skip }}</a>
		<header>
			<State />
			<button type="button" class="menu" :aria-expanded="open" aria-controls="menu" @click="open = !open">{{ t.common.menu }}</button>
			<nav id="menu" :class="{ open }" :aria-label="t.common.menu">
				<template v-for="name in menu" :key="name">
					<a v-if="view(name)" :href="to(name)" :aria-current="route.view === name ? 'page' : undefined">{{ t.menu[name] }}</a>
				</template>
				<span class="who">
					<button v-for="[name, label] in other" :key="name" type="button" class="plain" :lang="name" @click="choose(name)">{{ label }}</button>
					<button type="button" class="plain" @click="logOut">{{ t.login.log_out }} <bdi>{{ login.username }}</bdi></button>
				</span>
			</nav>
		</header>
		<p v-if="missing" class="strip" role="status">▲ {{ t.common.missing(missing) }}</p>
		<main id="main" ref="main" tabindex="-1">
			<component :is="component" v-if="component" :key="route.view + '/' + route.id" />
			<p v-else class="quiet">{{ t.common.no_view }} <a :href="to('now')">{{ t.menu.now }}</a></p>
		</main>
		<p class="toast" role="status" :class="{ bad: toast.bad }" :hidden="!toast.text">
			{{ toast.bad ? '▲ ' : '' }}{{ toast.text }} <button type="button" class="plain" @click="toast = { text: '', bad: false }">{{ t.common.close }}</button>
		</p>
		<ConfirmDialog />
	</template>
	<main v-else class="quiet">{{ loginError || t.common.loading }}</main>
</template>
