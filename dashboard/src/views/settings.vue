<script setup lang="ts">
// All settings with their values, sources and descriptions. Settings that can change at runtime are editable.
import { computed, nextTick, ref, watch } from 'vue'
import { unwrap, node, v3 } from '../api'
import { count } from '../format'
import type { components } from '../gen/node'
import { login } from '../login'
import Name from '../parts/Name.vue'
import { poll } from '../poll'
import { refine, route } from '../route'
import { showToast } from '../feedback'
import { t } from '../texts'

type Setting = components['schemas']['EffectiveConfig']
const s = t.settings
const { data, error, refresh } = poll((signal) => unwrap(node.GET('/configs', { signal })), 30)

const typed = ref(route.value.query.q ?? '')
const only = computed(() => (route.value.query.only ?? '') as keyof typeof s.only)
watch(typed, (text) => refine({ q: text.trim() }))
watch(
	() => route.value.query.q ?? '',
	(q) => q !== typed.value.trim() && (typed.value = q),
)
const can = (row: Setting) => row.hot && !!row.app
const rows = computed(() => {
	const words = typed.value.toLowerCase().split(/\s+/).filter(Boolean)
	return data.value?.filter((row) => {
		if ((only.value === 'set' && row.origin === 'default') || (only.value === 'hot' && !can(row))) return false
		const text = `${row.key} ${row.value} ${row.about ?? ''}`.toLowerCase()
		return words.every((word) => text.includes(word))
	})
})

// One setting at a time is expanded to show its description and edit form.
const open = ref('')
const value = ref('')
const field = ref<HTMLElement[]>()
const refused = ref('')
async function edit(row: Setting) {
	open.value = open.value === row.key ? '' : row.key
	value.value = row.value
	refused.value = ''
	await nextTick()
	field.value?.[0]?.focus()
}
async function set(row: Setting, where?: string) {
	try {
		const body = { key: row.key, value: value.value }
		const app = row.app!
		await unwrap(where ? v3.PUT('/nodes/{node}/configs/{app}', { params: { path: { node: where, app } }, body }) : v3.PUT('/configs/{app}', { params: { path: { app } }, body }))
		open.value = ''
		showToast(s.changed(row.key))
		refresh()
	} catch (fault) {
		refused.value = (fault as Error).message
	}
}
</script>

<template>
	<h1 class="unseen">{{ t.menu.settings }}</h1>
	<form class="bar" role="search" @submit.prevent>
		<input v-model="typed" type="search" :aria-label="t.common.search" :placeholder="s.search" spellcheck="false" autocapitalize="none" />
		<select :value="only" :aria-label="s.which" @change="refine({ only: ($event.target as HTMLSelectElement).value })">
			<option v-for="(text, name) in s.only" :key="name" :value="name">{{ text }}</option>
		</select>
		<span v-if="rows" role="status">{{ s.found(rows.length, count(rows.length)) }}</span>
	</form>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<div class="rows" tabindex="0" role="region" :aria-label="t.menu.settings">
		<table class="set">
			<thead>
				<tr>
					<th scope="col">{{ s.key }}</th>
					<th scope="col">{{ s.value }}</th>
					<th scope="col" class="m">{{ s.origin }}</th>
				</tr>
			</thead>
			<tbody>
				<template v-for="row in rows" :key="row.key">
					<tr>
						<td>
							<button type="button" class="plain" :aria-expanded="open === row.key" :title="row.about" @click="edit(row)"><Name :text="row.key" /></button>
						</td>
						<td><span v-if="row.value === ''" class="faint">–</span><b v-else-if="row.origin !== 'default'"><Name :text="row.value" /></b><Name v-else :text="row.value" /></td>
						<td class="m">
							<span :class="{ quiet: row.origin === 'default' }">{{ s.origins[row.origin] }}</span>
							<span v-if="row.source && row.origin !== 'cluster' && row.origin !== 'node'" class="quiet"> · <Name :text="row.source" /></span>
						</td>
					</tr>
					<tr v-if="open === row.key">
						<td colspan="3" class="wraps detail">
							<p>{{ row.about }}</p>
							<p class="quiet">{{ s.origins[row.origin] }}<template v-if="row.source"> · {{ row.source }}</template></p>
							<form v-if="can(row)" class="bar" @submit.prevent="set(row)">
								<select v-if="row.words" ref="field" v-model="value" :aria-label="row.key">
									<option v-for="word in row.words" :key="word" :value="word">{{ word }}</option>
								</select>
								<input v-else ref="field" v-model="value" :aria-label="row.key" size="32" spellcheck="false" autocapitalize="none" autocomplete="off" />
								<button class="main" :disabled="value === row.value">{{ s.everywhere }}</button>
								<button v-if="login?.node" type="button" :disabled="value === row.value" @click="set(row, login.node)">{{ s.here(login.node) }}</button>
								<span v-if="refused" class="critical" role="alert">■ {{ refused }}</span>
							</form>
							<p v-else class="quiet">{{ s.cold }}</p>
						</td>
					</tr>
				</template>
			</tbody>
		</table>
		<p v-if="!rows && !error" class="quiet">{{ t.common.loading }}</p>
		<p v-else-if="!rows?.length" class="quiet">{{ t.common.none }}</p>
	</div>
</template>

<style>
.set td > button.plain { padding: 0; text-align: start; max-width: 100%; }
.set { table-layout: fixed; }
.set .detail { padding: 4px 0 10px 16px; background: var(--raised); }
.set .detail form { margin: 6px 0 0; }
@media (max-width: 639px) { .set td, .set .name { white-space: pre-wrap; overflow-wrap: anywhere; text-align: start; } }
</style>
