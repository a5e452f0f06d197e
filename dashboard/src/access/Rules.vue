<script setup lang="ts">
// Tests whether a client may log in, publish and subscribe, and shows the plugins and settings that decide.
import { computed, reactive, ref, shallowRef } from 'vue'
import { unwrap, node } from '../api'
import { millis } from '../format'
import type { components } from '../gen/node'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { to } from '../route'
import { attempt } from '../feedback'
import { t } from '../texts'

type Answer = components['schemas']['AccessAnswer'] & { to: string }
const a = t.access
const asked = reactive({ client_id: '', username: '', password: '', topic: '', address: '' })
const answer = shallowRef<components['schemas']['LoginTested']>()
const error = ref('')

async function test() {
	try {
		const { client_id, username, password, topic, address } = asked
		const body = { client_id, username: username || undefined, password: password || undefined, topic: topic || undefined, address: address || '127.0.0.1' }
		answer.value = await unwrap(node.POST('/auth/test', { body }))
		error.value = ''
	} catch (fault) {
		answer.value = undefined
		error.value = (fault as Error).message
	}
}
const verdicts = computed(() => {
	const r = answer.value
	if (!r) return []
	return [{ what: a.log_in, yes: r.allowed }, ...(r.publish ? [{ what: a.publish, yes: r.publish.allowed }] : []), ...(r.subscribe ? [{ what: a.subscribe, yes: r.subscribe.allowed }] : [])]
})
const answers = computed((): Answer[] => {
	const r = answer.value
	const rows = (list: components['schemas']['AccessAnswer'][] | undefined, to: string) => (list ?? []).map((row) => ({ ...row, to }))
	return r ? [...rows(r.login, a.log_in), ...rows(r.publish?.answers, a.publish), ...rows(r.subscribe?.answers, a.subscribe)] : []
})
const columns: Column<Answer>[] = [
	{ id: 'to', head: a.question, text: (r) => r.to },
	{ id: 'by', head: a.asked },
	{ id: 'answer', head: a.answer },
	{ id: 'why', head: t.events.why, text: (r) => r.why ?? '', wraps: true },
	{ id: 'milliseconds', head: a.took, text: (r) => (r.milliseconds < 1 ? '<1 ms' : millis(r.milliseconds)), numeric: true, from: 'm' },
]

// The authenticators in order, followed by the settings that apply when none of them decides.
const plugins = poll((signal) => unwrap(node.GET('/plugins', { signal })), 30)
const order = computed(() => plugins.data.value?.filter((p) => p.auth_order).sort((x, y) => x.auth_order! - y.auth_order!))
const settings = poll((signal) => unwrap(node.GET('/configs', { signal })), 60)
const keys = ['mqtt.allow_anonymous', 'mqtt.acl_file', 'mqtt.acl_nomatch', 'acl_deny_action']
const decisive = computed(() => keys.flatMap((key) => settings.data.value?.find((row) => row.key === key) ?? []))
const reload = () =>
	attempt(async () => {
		await unwrap(node.POST('/reload', { params: { query: { what: ['acl'] } } }))
		return a.reread
	})
</script>

<template>
	<form class="bar client" @submit.prevent="test">
		<label>{{ t.clients.client }} <input v-model="asked.client_id" required spellcheck="false" autocapitalize="none" size="16" /></label>
		<label>{{ t.clients.username }} <input v-model="asked.username" autocomplete="off" spellcheck="false" autocapitalize="none" size="12" /></label>
		<label>{{ t.login.password }} <input v-model="asked.password" type="password" autocomplete="off" size="10" /></label>
		<label>{{ t.topics.topic }} <input v-model="asked.topic" spellcheck="false" autocapitalize="none" size="22" /></label>
		<label>{{ t.clients.address }} <input v-model="asked.address" placeholder="127.0.0.1" spellcheck="false" autocapitalize="none" size="12" /></label>
		<button class="main">{{ a.may }}</button>
	</form>
	<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
	<template v-if="answer">
		<p class="verdicts" role="status">
			<b v-for="v in verdicts" :key="v.what" :class="{ critical: !v.yes }">{{ v.yes ? '✓' : '■' }} {{ v.what }}: {{ v.yes ? a.yes : a.no }}</b>
			<span v-if="answer.superuser" class="warning">▲ {{ a.superuser }}</span>
		</p>
		<Table :label="a.answer" :columns="columns" :rows="answers" :by="(r) => r.to + '\n' + r.by">
			<template #by="{ row }"><Name :text="row.by" /></template>
			<template #answer="{ row }"><span :class="{ critical: row.answer === 'deny', quiet: row.answer === 'ignore' }">{{ a.answers[row.answer] }}</span></template>
		</Table>
	</template>
	<p v-else-if="!error" class="quiet">{{ a.test_about }}</p>
	<section>
		<h2>{{ a.order }}</h2>
		<dl>
			<template v-for="p in order" :key="p.name">
				<dt>{{ p.auth_order }}.</dt>
				<dd><a :href="to('plugins', p.name)"><Name :text="p.name" /></a> <span class="quiet">{{ p.description }}</span></dd>
			</template>
			<template v-for="s in decisive" :key="s.key">
				<dt><a :href="to('settings', '', { q: s.key })"><Name :text="s.key" /></a></dt>
				<dd><Name :text="s.value" /></dd>
			</template>
		</dl>
		<p class="foot"><button type="button" @click="reload">{{ a.reload }}</button> <span class="quiet">{{ a.reload_about }}</span></p>
	</section>
</template>

<style>
.verdicts { display: flex; flex-wrap: wrap; gap: 4px 24px; margin-bottom: 8px; }
</style>
