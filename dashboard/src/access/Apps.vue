<script setup lang="ts">
// API keys, which the EMQ APIs call applications. A key's secret is shown only on request.
import { reactive, ref } from 'vue'
import { unwrap, v3 } from '../api'
import { moment, plain } from '../format'
import Name from '../parts/Name.vue'
import Table from '../parts/Table.vue'
import { poll } from '../poll'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const a = t.access
const { data, error, refresh } = poll((signal) => unwrap(v3.GET('/apps', { signal })), 30)
const fresh = reactive({ app_id: '', name: '' })
const shown = ref({ id: '', secret: '' })

const add = () =>
	attempt(async () => {
		const { secret } = await unwrap(v3.POST('/apps', { body: { app_id: fresh.app_id, name: fresh.name } }))
		shown.value = { id: fresh.app_id, secret }
		Object.assign(fresh, { app_id: '', name: '' })
		refresh()
	})
const show = (appid: string) =>
	attempt(async () => {
		const app = await unwrap(v3.GET('/apps/{appid}', { params: { path: { appid } } }))
		if ('secret' in app) shown.value = { id: appid, secret: app.secret }
	})
async function turn(appid: string, status: boolean) {
	if (!status && (await confirmAction({ title: a.off_title(plain(appid)), text: a.off_means, action: a.turn_off })) === undefined) return
	await attempt(async () => {
		await unwrap(v3.PUT('/apps/{appid}', { params: { path: { appid } }, body: { status } }))
	})
	refresh()
}
async function remove(appid: string) {
	if ((await confirmAction({ title: a.delete_title(plain(appid)), text: a.app_means, action: t.topics.delete })) === undefined) return
	await attempt(async () => {
		await unwrap(v3.DELETE('/apps/{appid}', { params: { path: { appid } } }))
		return a.deleted(plain(appid))
	})
	refresh()
}
const until = (at: unknown) => (typeof at === 'number' ? moment(new Date(at * 1000).toISOString()) : a.never)
</script>

<template>
	<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
	<form class="bar" @submit.prevent="add">
		<input v-model="fresh.app_id" :aria-label="a.app_id" :placeholder="a.app_id" required autocomplete="off" spellcheck="false" autocapitalize="none" />
		<input v-model="fresh.name" :aria-label="a.name" :placeholder="a.name" required autocomplete="off" />
		<button>{{ a.add }}</button>
	</form>
	<p v-if="shown.secret" class="bar" role="status">
		<span>{{ a.secret_of }} <Name :text="shown.id" />:</span> <code class="name">{{ shown.secret }}</code>
		<button type="button" @click="shown = { id: '', secret: '' }">{{ a.hide }}</button>
	</p>
	<Table
		:label="a.parts.apps"
		:columns="[{ id: 'app_id', head: a.app_id }, { id: 'name', head: a.name, from: 'm' }, { id: 'status', head: t.clients.state }, { id: 'expired', head: a.until, text: (r) => until(r.expired), from: 'm' }, { id: 'do', head: '', numeric: true }]"
		:rows="data"
		:by="(r) => r.app_id"
		:none="a.no_apps"
	>
		<template #app_id="{ row }"><Name :text="row.app_id" /></template>
		<template #name="{ row }"><Name :text="row.name" /></template>
		<template #status="{ row }">{{ row.status ? a.on : '○ ' + a.off }}</template>
		<template #do="{ row }">
			<button type="button" class="plain" @click="show(row.app_id)">{{ a.secret }}</button>
			<button type="button" class="plain" @click="turn(row.app_id, !row.status)">{{ row.status ? a.turn_off + ' …' : a.turn_on }}</button>
			<button type="button" class="plain" @click="remove(row.app_id)">{{ t.topics.delete }} …</button>
		</template>
	</Table>
</template>
