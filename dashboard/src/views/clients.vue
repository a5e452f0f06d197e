<script setup lang="ts">
// Connected and offline clients, searched and sorted by the server, with bulk actions.
import { computed, ref, watch } from 'vue'
import { act, type Action } from '../actions'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import Clients from '../parts/Clients.vue'
import { poll } from '../poll'
import { refine, route, to } from '../route'
import { t } from '../texts'

type State = Schemas['ClientState']
type Order = Schemas['ClientOrder']

const typed = ref(route.value.query.q ?? '')
const q = computed(() => route.value.query.q ?? '')
const state = computed(() => (route.value.query.state ?? 'all') as State)
const sort = computed(() => (route.value.query.sort ?? 'queue') as Order)
const cursors = ref<string[]>([]) // one cursor for each page after the first
const chosen = ref(new Set<string>())

let timer: ReturnType<typeof setTimeout>
watch(typed, (text) => {
	clearTimeout(timer)
	if (text.trim() !== q.value) timer = setTimeout(() => look({ q: text.trim() }), 250)
})
watch(q, (text) => text !== typed.value.trim() && (typed.value = text)) // follows the browser's Back and Forward
function look(query: Record<string, string>) {
	cursors.value = []
	chosen.value = new Set()
	refine(query)
}

const { data, error, refresh } = poll(
	(signal) => unwrap(lacewing.GET('/clients', { params: { query: { q: q.value || undefined, state: state.value, sort: sort.value, cursor: cursors.value.at(-1), limit: 50 } }, signal })),
	5,
	[q, state, sort, () => cursors.value.at(-1)],
)

/** The number of clients that an action applies to: the selection, or else all matches of an active search or filter. */
const targets = computed(() => chosen.value.size || (q.value || state.value !== 'all' ? (data.value?.total ?? 0) : 0))
const actions: Action[] = ['kick', 'ban', 'end_session']
function start(action: Action) {
	const on = chosen.value.size ? { client_ids: [...chosen.value] } : { q: q.value || undefined, state: state.value }
	act(action, on, targets.value, () => {
		chosen.value = new Set()
		refresh()
	})
}
</script>

<template>
	<h1 class="unseen">{{ t.menu.clients }}</h1>
	<form class="bar" role="search" @submit.prevent="look({ q: typed.trim() })">
		<input v-model="typed" type="search" :aria-label="t.common.search" :placeholder="t.clients.search" :title="t.clients.how" spellcheck="false" autocapitalize="none" />
		<select :value="state" :aria-label="t.clients.state" @change="look({ state: ($event.target as HTMLSelectElement).value })">
			<option v-for="(text, name) in t.clients.states" :key="name" :value="name">{{ text }}</option>
		</select>
		<span v-if="data" role="status">{{ t.clients.found(data.total, count(data.total)) }}</span>
		<a :href="to('events')">{{ t.events.title }}</a>
		<span v-if="targets" class="end">
			{{ chosen.size ? t.clients.with_chosen(count(targets)) : t.clients.with_all(count(targets)) }}
			<button v-for="action in actions" :key="action" type="button" @click="start(action)">{{ t.actions[action].verb }} …</button>
		</span>
	</form>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<Clients
		v-model:chosen="chosen"
		:label="t.menu.clients"
		:names="['client_id', 'username', 'state', 'protocol', 'address', 'queue', 'age', 'dropped', 'ack_time', 'in', 'out', 'reconnects', 'node']"
		:rows="data?.items"
		:sort="sort"
		sorts-by-id
		:none="q || state !== 'all' ? t.clients.no_match : t.clients.none_yet"
		@sort="look({ sort: $event })"
	/>
	<p v-if="data && (data.next || cursors.length)" class="foot">
		<button type="button" :disabled="!cursors.length" @click="cursors = cursors.slice(0, -1)">{{ t.common.back }}</button>
		<button type="button" :disabled="!data.next" @click="cursors = [...cursors, data.next!]">{{ t.common.next }}</button>
		<span class="quiet">{{ t.common.rows(count(cursors.length * 50 + 1), count(cursors.length * 50 + data.items.length), count(data.total)) }}</span>
	</p>
</template>
