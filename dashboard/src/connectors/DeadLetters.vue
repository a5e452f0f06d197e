<script setup lang="ts">
// The messages that a connector could not deliver, with the reason. They can be queued again, repaired or deleted.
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
import { needsNewDestination, type Kind } from './connectors'
import RepairDialog from './RepairDialog.vue'

type Letter = Schemas['DeadLetter']
const props = defineProps<{
	kind: Kind
	name: string
	/** Gives the card a title, because it is not the subject of its page. */
	titled?: boolean
	/** A reason why a retry may use up the dead letters in vain. The user then has to confirm it. */
	caution?: string
}>()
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
const repairing = shallowRef<Schemas['DeadLetterSelection']>()
const isRetrying = ref(false)

const select = (letter?: Letter) => (letter ? { ids: [letter.id] } : { all: true })
async function reload(letter?: Letter) {
	if (!letter) cursors.value = []
	await refresh()
	emit('changed')
}
async function apply(action: 'retry' | 'delete', letter?: Letter, to_new_destination?: true) {
	try {
		const done = await unwrap(lacewing.POST(`/connectors/{kind}/{name}/dead_letters/${action}`, { params: { path }, body: { ...select(letter), to_new_destination } }))
		hasRetried.value = action === 'retry'
		return d.done[action](count(done.count))
	} catch (fault) {
		throw letter && (fault as ApiError).status === 404 ? new Error(t.common.errors.not_found) : fault // the message has only the letter's ID
	} finally {
		await reload(letter) // a request that fails may have handled some
	}
}

/** Retries dead letters. Those of a deleted connector go to the new destination only after a question. */
async function retry(click: MouseEvent, letter?: Letter) {
	if (click.detail > 1 || isRetrying.value) return // the second half of a double click
	if (props.caution) return void ask({ title: d.retry_title, text: props.caution, action: t.common.anyway(d.retry), danger: true, run: () => apply('retry', letter) })
	isRetrying.value = true
	await attempt(() =>
		apply('retry', letter).catch((fault: Error) => {
			if (!needsNewDestination(fault.message)) throw fault
			const earlier = new Set((letter ? [letter] : (data.value?.items ?? [])).flatMap((l) => (l.other_destination && l.destination ? [plain(l.destination)] : [])))
			const text = [d.other_means(props.name), earlier.size && d.other_addresses([...earlier].join(', ')), !letter && d.other_rest].filter(Boolean).join(' ')
			ask({ title: d.other_title, text, action: d.to_new, danger: true, run: () => apply('retry', letter, true) })
		}),
	)
	isRetrying.value = false
}
const remove = (letter?: Letter) => ask({ title: letter ? d.delete_one : d.delete_all_title, text: d.delete_means, action: t.common.delete, danger: true, run: () => apply('delete', letter) })

const reasonOf = (l: Letter) => (l.other_destination ? `${d.other_label(plain(l.destination ?? ''))} ${plain(l.reason)}` : plain(l.reason))
const columns: Column<Letter>[] = [
	{ id: 'received', head: d.received, text: (l) => moment(l.received_at), from: 'm' },
	{ id: 'at', head: d.failed_at, text: (l) => moment(l.at), from: 'l' },
	{ id: 'topic', head: t.topics.topic, name: (l) => l.topic || undefined, from: 'm' },
	{ id: 'reason', head: t.access.reason, text: reasonOf, wraps: true },
]
const facts = (l: Letter) =>
	[
		{ name: t.access.reason, value: reasonOf(l) },
		{ name: d.destination, client: l.destination },
		{ name: t.topics.topic, client: l.topic },
		{ name: t.client.from, client: l.from },
		{ name: t.menu.rule, client: l.rule },
		{ name: d.received, value: moment(l.received_at) },
		{ name: d.failed_at, value: moment(l.at) },
		{ name: t.clients.node, client: l.node },
	].filter((fact) => fact.value ?? fact.client)
</script>

<template>
	<Card flush>
		<template v-if="titled || data?.total" #head><h2 v-if="titled">{{ t.menu.letters }}</h2> <span v-if="data?.total" class="quiet">{{ kind === 'sink' ? d.about_rows : d.about }}</span></template>
		<template v-if="data?.total" #actions>
			<button v-if="kind === 'sink'" type="button" @click="repairing = select()">{{ d.repair_all }}</button>
			<button type="button" :disabled="isRetrying" @click="retry($event)">{{ d.retry_all }}</button>
			<button type="button" class="danger" @click="remove()">{{ d.delete_all }}</button>
		</template>
		<Table :label="t.connectors.tabs.dead_letters" :columns="columns" :rows="error ? [] : data?.items" :by="(l) => l.id" :none="none" icon="inbox">
			<template #actions="{ row }">
				<button type="button" class="plain" @click="opened = row">{{ t.common.view }}</button>
				<button v-if="kind === 'sink'" type="button" class="plain" @click="repairing = select(row)">{{ d.repair }}</button>
				<button type="button" class="plain" :disabled="isRetrying" @click="retry($event, row)">{{ d.retry }}</button>
				<button type="button" class="plain danger" @click="remove(row)">{{ t.common.delete }}</button>
			</template>
		</Table>
		<Pager v-model="cursors" :size="size" :page="data" />
		<RepairDialog v-if="repairing" :sink="name" :selection="repairing" @changed="((hasRetried = true), reload())" @close="repairing = undefined" />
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
