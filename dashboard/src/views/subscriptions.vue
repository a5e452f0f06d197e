<script setup lang="ts">
// Subscriptions, searched by client ID, by filter prefix, or by a topic that they match.
import { computed, ref, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { refine, route, to } from '../route'
import { t } from '../texts'

type Kind = 'q' | 'client_id' | 'topic'
const kinds: Kind[] = ['q', 'client_id', 'topic']
const page = 50

const asked = (): Kind => kinds.find((name) => route.value.query[name]) ?? 'q'
const kind = ref(asked())
const typed = ref(route.value.query[kind.value] ?? '')
const cursors = ref<string[]>([]) // one cursor for each page after the first
const query = computed(() => ({ q: route.value.query.q, client_id: route.value.query.client_id, topic: route.value.query.topic }))
const word = computed(() => route.value.query[asked()] ?? '')

let timer: ReturnType<typeof setTimeout>
watch([typed, kind], () => {
	clearTimeout(timer)
	timer = setTimeout(look, 250)
})
watch(word, (text) => {
	if (text === typed.value.trim()) return
	kind.value = asked() // follows links and the browser's Back button
	typed.value = text
})
function look() {
	cursors.value = []
	refine({ q: undefined, client_id: undefined, topic: undefined, [kind.value]: typed.value.trim() })
}

const { data, error } = poll((signal) => unwrap(lacewing.GET('/subscriptions', { params: { query: { ...query.value, cursor: cursors.value.at(-1), limit: page } }, signal })), 5, [
	() => JSON.stringify(query.value),
	() => cursors.value.at(-1),
])

const columns: Column<Schemas['Subscription']>[] = [
	{ id: 'filter', head: t.queues.filter },
	{ id: 'client_id', head: t.clients.client },
	{ id: 'qos', head: 'QoS', text: (s) => count(s.qos), numeric: true },
	{ id: 'connected', head: t.clients.state, text: (s) => (s.connected ? t.subscriptions.on : '○ ' + t.subscriptions.off), from: 'm' },
	{ id: 'options', head: '', text: (s) => (s.no_local ? t.client.no_local : ''), from: 'l' },
	{ id: 'node', head: t.clients.node, from: 'm' },
]
</script>

<template>
	<h1 class="unseen">{{ t.menu.subscriptions }}</h1>
	<form class="bar" role="search" @submit.prevent="look">
		<select v-model="kind" :aria-label="t.subscriptions.by">
			<option v-for="name in kinds" :key="name" :value="name">{{ t.subscriptions.kinds[name] }}</option>
		</select>
		<input v-model="typed" type="search" :aria-label="t.subscriptions.kinds[kind]" :placeholder="t.subscriptions.examples[kind]" spellcheck="false" autocapitalize="none" />
		<span v-if="data" role="status">{{ t.subscriptions.found(data.total, count(data.total)) }}</span>
		<a v-if="query.topic" :href="to('why', '', { topic: query.topic })">{{ t.topics.why }}</a>
	</form>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<Table :label="t.menu.subscriptions" :columns="columns" :rows="data?.items" :by="(s) => s.node + '\n' + s.client_id + '\n' + s.filter" :none="word ? t.subscriptions.no_match : t.subscriptions.none_yet">
		<template #filter="{ row }"><Name :text="row.filter" /></template>
		<template #client_id="{ row }"><a :href="to('client', row.client_id)"><Name :text="row.client_id" /></a></template>
		<template #node="{ row }"><Name :text="row.node" /></template>
	</Table>
	<p v-if="data && (data.next || cursors.length)" class="foot">
		<button type="button" :disabled="!cursors.length" @click="cursors = cursors.slice(0, -1)">{{ t.common.back }}</button>
		<button type="button" :disabled="!data.next" @click="cursors = [...cursors, data.next!]">{{ t.common.next }}</button>
		<span class="quiet">{{ t.common.rows(count(cursors.length * page + 1), count(cursors.length * page + data.items.length), count(data.total)) }}</span>
	</p>
</template>
