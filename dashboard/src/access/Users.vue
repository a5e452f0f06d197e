<script setup lang="ts">
// Admin users, who can log in to the console and use the API on the dashboard listener.
import { reactive } from 'vue'
import { unwrap, node, v3 } from '../api'
import { plain } from '../format'
import { login } from '../login'
import Name from '../parts/Name.vue'
import Table from '../parts/Table.vue'
import { poll } from '../poll'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const a = t.access
const { data, error, refresh } = poll((signal) => unwrap(v3.GET('/users', { signal })), 30)
const fresh = reactive({ username: '', password: '', tags: '' })

const add = () =>
	attempt(async () => {
		await unwrap(v3.POST('/users', { body: { ...fresh } }))
		const result = a.added(plain(fresh.username))
		Object.assign(fresh, { username: '', password: '', tags: '' })
		refresh()
		return result
	})
async function password(name: string) {
	const value = await confirmAction({ title: a.password_title(plain(name)), action: t.login.set, field: { label: t.login.fresh, value: '', secret: true } })
	if (!value) return
	await attempt(async () => {
		await unwrap(node.PUT('/users/{name}/password', { params: { path: { name } }, body: { password: value } }))
		return a.password_set
	})
}
async function remove(name: string) {
	if ((await confirmAction({ title: a.delete_title(plain(name)), text: a.user_means, action: t.topics.delete })) === undefined) return
	await attempt(async () => {
		await unwrap(v3.DELETE('/users/{name}', { params: { path: { name } } }))
		return a.deleted(plain(name))
	})
	refresh()
}
</script>

<template>
	<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
	<form class="bar" @submit.prevent="add">
		<input v-model="fresh.username" :aria-label="t.login.username" :placeholder="t.login.username" required autocomplete="off" spellcheck="false" autocapitalize="none" />
		<input v-model="fresh.password" type="password" :aria-label="t.login.password" :placeholder="t.login.password" required autocomplete="new-password" />
		<input v-model="fresh.tags" :aria-label="a.note" :placeholder="a.note" autocomplete="off" />
		<button>{{ a.add }}</button>
	</form>
	<Table :label="a.parts.users" :columns="[{ id: 'username', head: t.login.username }, { id: 'tags', head: a.note }, { id: 'do', head: '', numeric: true }]" :rows="data" :by="(u) => u.username">
		<template #username="{ row }"><Name :text="row.username" /><span v-if="row.username === login?.username" class="quiet"> · {{ a.you }}</span></template>
		<template #tags="{ row }"><Name v-if="row.tags" :text="row.tags" /></template>
		<template #do="{ row }">
			<button type="button" class="plain" @click="password(row.username)">{{ t.login.password }} …</button>
			<button type="button" class="plain" :disabled="row.username === login?.username" @click="remove(row.username)">{{ t.topics.delete }} …</button>
		</template>
	</Table>
</template>
