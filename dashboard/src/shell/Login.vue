<script setup lang="ts">
// The login page, followed by a password change for users who still have the default password.
import { nextTick, onMounted, ref, shallowRef, useTemplateRef } from 'vue'
import { checkAdminPassword } from '../access/password'
import { unwrap, lacewing, ApiError, v3, type Schemas } from '../api'
import { useTask } from '../feedback'
import { enter, expired, later, login, suspended } from '../login'
import { choose, language, languages, t } from '../texts'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Logo from './Logo.vue'

const username = ref((login.value ?? suspended.value)?.username ?? '')
const password = ref('')
const fresh = ref('')
const methods = shallowRef<Schemas['LoginMethods']>()
const { busy, error, run } = useTask()
const form = useTemplateRef('form')
const focusEmpty = () => [...(form.value?.querySelectorAll('input') ?? [])].find((input) => !input.value)?.focus()

async function logInWith(secret: string) {
	try {
		enter(await unwrap(lacewing.POST('/login', { body: { username: username.value, password: secret } })))
	} catch (fault) {
		const { status, message, body } = fault as ApiError
		if ((body as Schemas['Failure'] | undefined)?.code === 'default_password') throw new Error(t.login.only_local(username.value), { cause: fault })
		throw new Error(status === 401 ? t.login.wrong : status === 429 ? t.login.slower : message, { cause: fault })
	}
}
const logIn = () => run(() => logInWith(password.value).then(() => nextTick(focusEmpty)))
const change = () =>
	run(async () => {
		if (fresh.value === password.value) return
		if (checkAdminPassword(fresh.value)) throw new Error(t.login.too_short)
		await unwrap(v3.PUT('/change_pwd/{username}', { params: { path: { username: username.value } }, body: { old_pwd: password.value, new_pwd: fresh.value } }))
		await logInWith(fresh.value)
	})

// Single sign-on leaves the page. The provider returns to it with a query, and the stored flow proves that this tab asked.
const flowKey = 'lacewing.oidc'
const startSingleSignOn = () =>
	run(async () => {
		const { url, flow } = await unwrap(lacewing.POST('/login/oidc'))
		sessionStorage.setItem(flowKey, JSON.stringify({ flow, hash: location.hash }))
		location.assign(url)
	})
function finishSingleSignOn() {
	const query = location.search
	if (!new URLSearchParams(query).has('state')) return
	const { flow, hash = '' } = JSON.parse(sessionStorage.getItem(flowKey) ?? '{}') as { flow?: string; hash?: string }
	sessionStorage.removeItem(flowKey)
	history.replaceState(null, '', location.pathname + hash)
	window.dispatchEvent(new HashChangeEvent('hashchange'))
	run(async () => {
		if (!flow) throw new Error(t.login.other_tab)
		enter(await unwrap(lacewing.POST('/login/oidc/finish', { body: { flow, query } })))
	})
}

onMounted(async () => {
	document.title = 'Lacewing'
	focusEmpty()
	finishSingleSignOn()
	methods.value = await unwrap(lacewing.GET('/login/methods')).catch(() => undefined) // the password form works without it
})
</script>

<template>
	<main class="login">
		<p class="product"><Logo /> Lacewing</p>
		<form v-if="!login" ref="form" class="card stack" @submit.prevent="logIn">
			<h1>{{ t.login.title }}</h1>
			<Notice v-if="expired">{{ t.login.expired }} {{ suspended && t.login.draft_kept }}</Notice>
			<template v-if="methods?.oidc">
				<button type="button" :disabled="busy" @click="startSingleSignOn">{{ t.login.with(methods.oidc.name) }}</button>
				<p class="or quiet small">{{ t.login.or }}</p>
			</template>
			<Field v-model="username" :label="t.login.username" autocomplete="username" required />
			<Field v-model="password" :label="t.login.password" type="secret" autocomplete="current-password" required />
			<Notice v-if="error" tone="critical">{{ error }}</Notice>
			<button class="primary" :disabled="busy">{{ t.login.log_in }}</button>
		</form>
		<form v-else ref="form" class="card stack" @submit.prevent="change">
			<div>
				<h1>{{ t.login.choose }}</h1>
				<p class="quiet">{{ t.login.why }}</p>
			</div>
			<input :value="username" autocomplete="username" hidden />
			<Field v-model="password" :label="t.login.current" type="secret" autocomplete="current-password" required />
			<Field v-model="fresh" :label="t.login.fresh" type="secret" :error="fresh && fresh === password ? t.login.same : ''" required />
			<Notice v-if="error" tone="critical">{{ error }}</Notice>
			<div class="buttons">
				<button type="button" @click="later = true">{{ t.login.later }}</button>
				<button class="primary" :disabled="busy">{{ t.login.set }}</button>
			</div>
		</form>
		<div>
			<template v-for="(label, name) in languages" :key="name">
				<button v-if="name !== language" type="button" class="plain" :lang="name" @click="choose(name)">{{ label }}</button>
			</template>
		</div>
	</main>
</template>

<style>
.login { display: grid; gap: 20px; justify-items: center; align-content: start; min-height: 100vh; padding: 14vh 12px 24px; }
.login .product { display: flex; gap: 12px; align-items: center; font-size: 24px; font-weight: 600; letter-spacing: -0.02em; }
.login .logo { width: 40px; height: 40px; }
.login form { width: min(380px, 100%); padding: 28px; border-radius: 14px; }
.login h1 { font-size: 17px; }
.login form > button, .login input { min-height: 36px; }
.login .or { display: flex; gap: 10px; align-items: center; }
.login .or::before, .login .or::after { content: ''; flex: 1; border-top: 1px solid var(--line); }
</style>
