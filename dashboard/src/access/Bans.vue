<script setup lang="ts">
// Temporary bans by client ID, username or IP address.
import { reactive, ref } from 'vue'
import { lengths } from '../actions'
import { unwrap, v3 } from '../api'
import { count, moment, plain } from '../format'
import Name from '../parts/Name.vue'
import Table from '../parts/Table.vue'
import { poll } from '../poll'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

type Kind = 'client_id' | 'username' | 'ip_address'
const a = t.access
const size = 50
const page = ref(1)
const { data, error, refresh } = poll((signal) => unwrap(v3.GET('/banned', { params: { query: { _page: page.value, _limit: size } }, signal })), 15, [page])
const fresh = reactive({ as: 'client_id' as Kind, who: '', seconds: '600', reason: '' })

const add = () =>
	attempt(async () => {
		const { as, who, seconds, reason } = fresh
		await unwrap(v3.POST('/banned', { body: { as, who, reason: reason || 'console', until: Math.floor(Date.now() / 1000) + Number(seconds) } }))
		Object.assign(fresh, { who: '', reason: '' })
		refresh()
		return t.actions.banned
	})
async function lift({ who, as }: { who: string; as: Kind }) {
	if ((await confirmAction({ title: a.lift_title(plain(who)), text: a.lift_means, action: a.lift })) === undefined) return
	await attempt(async () => {
		await unwrap(v3.DELETE('/banned/{who}', { params: { path: { who } }, body: { as } }))
		return a.lifted(plain(who))
	})
	refresh()
}
const optional = (text: unknown) => (text === 'undefined' ? undefined : String(text))
const until = (at: unknown) => (typeof at === 'number' ? moment(new Date(at * 1000).toISOString()) : a.never)
</script>

<template>
	<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
	<form class="bar" @submit.prevent="add">
		<select v-model="fresh.as" :aria-label="a.what">
			<option v-for="(text, kind) in a.kinds" :key="kind" :value="kind">{{ text }}</option>
		</select>
		<input v-model="fresh.who" :aria-label="a.kinds[fresh.as]" :placeholder="a.kinds[fresh.as]" required autocomplete="off" spellcheck="false" autocapitalize="none" />
		<input v-model="fresh.reason" :aria-label="a.reason" :placeholder="a.reason" autocomplete="off" />
		<select v-model="fresh.seconds" :aria-label="t.actions.long">
			<option v-for="o in lengths()" :key="o.value" :value="o.value">{{ o.label }}</option>
		</select>
		<button>{{ t.actions.ban.verb }}</button>
	</form>
	<Table
		:label="a.parts.bans"
		:columns="[{ id: 'who', head: a.who }, { id: 'as', head: a.what, text: (b) => a.kinds[b.as] }, { id: 'reason', head: a.reason, from: 'm' }, { id: 'by', head: a.by, from: 'm' }, { id: 'until', head: a.until, text: (b) => until(b.until) }, { id: 'do', head: '', numeric: true }]"
		:rows="data?.items"
		:by="(b) => b.as + '\n' + b.who"
		:none="a.no_bans"
	>
		<template #who="{ row }"><Name :text="row.who" /></template>
		<template #reason="{ row }"><Name :text="optional(row.reason)" /></template>
		<template #by="{ row }"><Name :text="optional(row.by)" /></template>
		<template #do="{ row }"><button type="button" class="plain" @click="lift(row)">{{ a.lift }} …</button></template>
	</Table>
	<p v-if="data && data.meta.count > size" class="foot">
		<button type="button" :disabled="page === 1" @click="page--">{{ t.common.back }}</button>
		<button type="button" :disabled="page * size >= data.meta.count" @click="page++">{{ t.common.next }}</button>
		<span class="quiet">{{ t.common.rows(count((page - 1) * size + 1), count((page - 1) * size + data.items.length), count(data.meta.count)) }}</span>
	</p>
</template>
