<script setup lang="ts">
// The messages that a connector could not deliver, with the reason. They can be queued again or deleted.
import { computed, ref, shallowRef } from 'vue'
import { lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { ask, attempt } from '../feedback'
import { count, fromBase64, moment, plain } from '../format'
import { poll } from '../poll'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Dialog from '../ui/Dialog.vue'
import Facts from '../ui/Facts.vue'
import Pager from '../ui/Pager.vue'
import Payload from '../ui/Payload.vue'
import Table, { type Column } from '../ui/Table.vue'
import type { Kind } from './connectors'

type Letter = Schemas['DeadLetter']
const props = defineProps<{ kind: Kind; name: string; /** Gives the card a title, because it is not the subject of its page. */ titled?: boolean }>()
const emit = defineEmits<{ changed: [] }>()
const d = t.dead
const size = 50
const path = { kind: props.kind, name: props.name }

const cursors = ref<string[]>([])
// Retried messages are in the queue, and may come back. The page cannot tell when they have all been processed.
const hasRetried = ref(false)
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/connectors/{kind}/{name}/dead_letters', { params: { path, query: { cursor: cursors.value.at(-1), limit: size } }, signal })), 2, [cursors])
const none = computed(() => error.value || (hasRetried.value ? d.none_yet : d.none))
const opened = shallowRef<Letter>()

async function apply(action: 'retry' | 'delete', letter?: Letter) {
	const body = letter ? { ids: [letter.id] } : { all: true }
	const done = await unwrap(lacewing.POST(`/connectors/{kind}/{name}/dead_letters/${action}`, { params: { path }, body })).catch((fault: ApiError) => {
		throw letter && fault.status === 404 ? new Error(t.common.errors.not_found) : fault // the message has only the letter's ID
	})
	hasRetried.value = action === 'retry'
	if (!letter) cursors.value = []
	await refresh()
	emit('changed')
	return d.done[action](count(done.count))
}
const remove = (letter?: Letter) => ask({ title: letter ? d.delete_one : d.delete_all_title, text: d.delete_means, action: t.common.delete, danger: true, run: () => apply('delete', letter) })

const columns: Column<Letter>[] = [
	{ id: 'at', head: t.events.at, text: (l) => moment(l.at), from: 'm' },
	{ id: 'topic', head: t.topics.topic, name: (l) => l.topic || undefined, from: 'm' },
	{ id: 'reason', head: t.access.reason, text: (l) => plain(l.reason), wraps: true },
]
const facts = (l: Letter) =>
	[
		{ name: t.access.reason, value: plain(l.reason) },
		{ name: t.topics.topic, client: l.topic },
		{ name: t.client.from, client: l.from },
		{ name: t.menu.rule, client: l.rule },
		{ name: d.received, value: moment(l.received_at) },
		{ name: t.clients.node, client: l.node },
	].filter((fact) => fact.value ?? fact.client)
</script>

<template>
	<Card flush>
		<template v-if="titled || data?.total" #head><h2 v-if="titled">{{ t.menu.letters }}</h2> <span v-if="data?.total" class="quiet">{{ kind === 'sink' ? d.about_rows : d.about }}</span></template>
		<template v-if="data?.total" #actions>
			<button type="button" @click="attempt(() => apply('retry'))">{{ d.retry_all }}</button>
			<button type="button" class="danger" @click="remove()">{{ d.delete_all }}</button>
		</template>
		<Table :label="t.connectors.tabs.dead_letters" :columns="columns" :rows="error ? [] : data?.items" :by="(l) => l.id" :none="none" icon="inbox">
			<template #actions="{ row }">
				<button type="button" class="plain" @click="opened = row">{{ t.common.view }}</button>
				<button type="button" class="plain" @click="attempt(() => apply('retry', row))">{{ d.retry }}</button>
				<button type="button" class="plain danger" @click="remove(row)">{{ t.common.delete }}</button>
			</template>
		</Table>
		<Pager v-model="cursors" :size="size" :page="data" />
		<Dialog v-if="opened" :title="d.one" wide @close="opened = undefined" @submit="opened = undefined">
			<Facts :facts="facts(opened)" />
			<Payload :raw="fromBase64(opened.payload)" :size="opened.size" />
			<template v-if="opened.input">
				<h3>{{ t.rules.input }}</h3>
				<Payload :raw="fromBase64(opened.input)" />
			</template>
			<template #buttons><button>{{ t.common.close }}</button></template>
		</Dialog>
	</Card>
</template>
