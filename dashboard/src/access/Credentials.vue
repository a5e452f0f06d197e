<script setup lang="ts">
// The credentials stored by one plugin: a password for each username or client ID.
import { computed, reactive, ref } from 'vue'
import { ApiError } from '../api'
import { count, plain } from '../format'
import Name from '../parts/Name.vue'
import Table from '../parts/Table.vue'
import { poll } from '../poll'
import { to } from '../route'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const props = defineProps<{
	name: string
	plugin: string
	calls: {
		list(signal: AbortSignal): Promise<string[]>
		add(name: string, password: string): Promise<void>
		set(name: string, password: string): Promise<void>
		remove(name: string): Promise<void>
	}
}>()
const a = t.access
const maxRows = 100 // rows shown at once
const { data, error, refresh } = poll(
	(signal) =>
		props.calls.list(signal).catch((fault: ApiError) => {
			if (fault.status === 404) return null // the plugin is not loaded
			throw fault
		}),
	30,
)
const wanted = ref('')
const found = computed(() => data.value?.filter((name) => name.toLowerCase().includes(wanted.value.trim().toLowerCase())))
const rows = computed(() => found.value?.slice(0, maxRows).map((name) => ({ name })))
const fresh = reactive({ name: '', password: '' })

const add = () =>
	attempt(async () => {
		await props.calls.add(fresh.name, fresh.password)
		const result = a.added(plain(fresh.name))
		Object.assign(fresh, { name: '', password: '' })
		refresh()
		return result
	})
async function password(name: string) {
	const value = await confirmAction({ title: a.password_title(plain(name)), action: t.login.set, field: { label: t.login.fresh, value: '', secret: true } })
	if (!value) return
	await attempt(async () => {
		await props.calls.set(name, value)
		return a.password_set
	})
}
async function remove(name: string) {
	if ((await confirmAction({ title: a.delete_title(plain(name)), text: a.device_means, action: t.topics.delete })) === undefined) return
	await attempt(async () => {
		await props.calls.remove(name)
		return a.deleted(plain(name))
	})
	refresh()
}
</script>

<template>
	<section>
		<h2>{{ name }}</h2>
		<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
		<p v-if="data === null" class="quiet">{{ a.inactive(plugin) }} <a :href="to('plugins')">{{ t.menu.plugins }}</a></p>
		<template v-else>
			<form class="bar" @submit.prevent="add">
				<input v-model="fresh.name" :aria-label="name" :placeholder="name" required autocomplete="off" spellcheck="false" autocapitalize="none" size="16" />
				<input v-model="fresh.password" type="password" :aria-label="t.login.password" :placeholder="t.login.password" required autocomplete="new-password" size="14" />
				<button>{{ a.add }}</button>
			</form>
			<p v-if="(data?.length ?? 0) > 20" class="bar"><input v-model="wanted" type="search" :aria-label="t.common.search" :placeholder="t.common.search" /></p>
			<Table :label="name" :columns="[{ id: 'name', head: name }, { id: 'do', head: '', numeric: true }]" :rows="rows" :by="(r) => r.name" :none="a.no_credentials">
				<template #name="{ row }"><Name :text="row.name" /></template>
				<template #do="{ row }">
					<button type="button" class="plain" @click="password(row.name)">{{ t.login.password }} …</button>
					<button type="button" class="plain" @click="remove(row.name)">{{ t.topics.delete }} …</button>
				</template>
			</Table>
			<p v-if="found && found.length > maxRows" class="quiet foot">{{ t.common.rows('1', count(maxRows), count(found.length)) }}</p>
		</template>
	</section>
</template>
