<script setup lang="ts">
// The login form, followed by a password change form for users who still have the default password.
import { nextTick, onMounted, ref } from 'vue'
import { unwrap, lacewing, ApiError, v3 } from '../api'
import { enter, later, login } from '../login'
import { t } from '../texts'

const username = ref(login.value?.username ?? '')
const password = ref('')
const fresh = ref('')
const error = ref('')
const busy = ref(false)
const form = ref<HTMLFormElement>()

onMounted(() => form.value?.querySelector<HTMLInputElement>('input:not([readonly])')?.focus())

async function attempt(work: () => Promise<void>) {
	busy.value = true
	error.value = ''
	try {
		await work()
	} catch (fault) {
		const { status, message } = fault as ApiError
		error.value = status === 401 ? t.login.wrong : status === 429 ? t.login.slower : message
	}
	busy.value = false
}

const logIn = () =>
	attempt(async () => {
		enter(await unwrap(lacewing.POST('/login', { body: { username: username.value, password: password.value } })))
		await nextTick()
		form.value?.querySelector<HTMLInputElement>('input[autocomplete=new-password]')?.focus()
	})

const change = () =>
	attempt(async () => {
		const body = { old_pwd: password.value, new_pwd: fresh.value }
		await unwrap(v3.PUT('/change_pwd/{username}', { params: { path: { username: username.value } }, body }))
		enter(await unwrap(lacewing.POST('/login', { body: { username: username.value, password: fresh.value } })))
	})
</script>

<template>
	<main class="login">
		<form v-if="!login" ref="form" @submit.prevent="logIn">
			<h1>Lacewing</h1>
			<label>{{ t.login.username }} <input v-model="username" autocomplete="username" autocapitalize="none" spellcheck="false" required /></label>
			<label>{{ t.login.password }} <input v-model="password" type="password" autocomplete="current-password" required /></label>
			<p v-if="error" class="error" role="alert">▲ {{ error }}</p>
			<button class="main" :disabled="busy">{{ t.login.log_in }}</button>
		</form>
		<form v-else ref="form" @submit.prevent="change">
			<h1>{{ t.login.choose }}</h1>
			<p>{{ t.login.why }}</p>
			<label>{{ t.login.username }} <input :value="username" autocomplete="username" readonly /></label>
			<label>{{ t.login.password }} <input v-model="password" type="password" autocomplete="current-password" required /></label>
			<label>{{ t.login.fresh }} <input v-model="fresh" type="password" autocomplete="new-password" required /></label>
			<p v-if="error" class="error" role="alert">▲ {{ error }}</p>
			<p v-else-if="fresh && fresh === password" class="error" role="alert">▲ {{ t.login.same }}</p>
			<p class="buttons">
				<button type="button" @click="later = true">{{ t.login.later }}</button>
				<button class="main" :disabled="busy || fresh === password">{{ t.login.set }}</button>
			</p>
		</form>
	</main>
</template>
