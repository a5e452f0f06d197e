<script setup lang="ts">
// The busiest topics and the topic tree, which loads one branch at a time. With a topic in the URL, the view shows that
// topic's retained message and subtopics.
import { computed, reactive, ref, shallowRef } from 'vue'
import { unwrap, lacewing, node, ApiError, v3, type Schemas } from '../api'
import { bytes, count, moment, plain, rate, share } from '../format'
import Name from '../parts/Name.vue'
import Payload from '../parts/Payload.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { route, to } from '../route'
import { attempt, showToast, confirmAction } from '../feedback'
import { t } from '../texts'

type Level = Schemas['TopicLevel']
type Busy = Schemas['BusyTopic']
type Message = Schemas['StoredMessage']

const topic = route.value.id
const top = topic || undefined // the root of the tree
const above = topic.split('/').map((level, i, all) => ({ level, topic: all.slice(0, i + 1).join('/') }))

const typed = ref(topic)
const go = () => (location.hash = to('topics', typed.value.trim()))

// The expanded branches of the tree, each with the number of rows to load.
const page = 100
const maxRows = 1000
const open = reactive(new Map<string | undefined, number>([[top, page]]))
const tree = poll(
	async (signal) => {
		const branches = await Promise.all([...open].map(async ([under, limit]) => [under, await unwrap(lacewing.GET('/topics', { params: { query: { under, limit } }, signal }))] as const))
		return new Map(branches)
	},
	5,
	[() => JSON.stringify([...open])],
)
type Row = { key: string; depth: number; level?: Level; /** Set on the "Show more" row of a branch. */ more?: string; full?: boolean }
function below(under: string | undefined, depth: number): Row[] {
	const branch = tree.data.value?.get(under)
	if (!branch) return []
	const rows = branch.items.flatMap((level): Row[] => [{ key: level.topic, depth, level }, ...(open.has(level.topic) ? below(level.topic, depth + 1) : [])])
	if (branch.next !== undefined) rows.push({ key: under + '\n', depth, more: under ?? '', full: open.get(under)! >= maxRows })
	return rows
}
const rows = computed(() => tree.data.value && below(top, 0))
function toggle(branch: string) {
	if (!open.delete(branch)) open.set(branch, page)
}
const more = (branch: string) => open.set(branch || top, Math.min(maxRows, open.get(branch || top)! * 3))

const busy = poll((signal) => unwrap(lacewing.GET('/top/topics', { params: { query: { limit: topic ? 500 : 10 } }, signal })), 5)
const busiest = computed(() => busy.data.value?.items.filter((row) => !topic || row.topic === topic || row.topic.startsWith(topic + '/')).slice(0, 10))

// The topic named in the URL.
const none = (fault: ApiError) => {
	if (fault.status === 404) return null
	throw fault
}
const retained = topic ? poll((signal) => unwrap(lacewing.GET('/retained', { params: { query: { topic } }, signal })).catch(none), 5) : undefined
const readers = topic ? poll((signal) => unwrap(lacewing.GET('/subscriptions', { params: { query: { topic, limit: 1 } }, signal })), 10) : undefined
const message = computed(() => retained?.data.value ?? undefined)
const raw = (m: Message) => Uint8Array.from(atob(m.payload), (c) => c.charCodeAt(0))

// The page keeps deleted retained messages, so that Undo can publish them again.
const kept = 200 // the most messages that Undo can restore
const gone = shallowRef<Message[]>([])

/** Returns the payload as text, or undefined if it is truncated or binary. The API can publish only text. */
function text(m: Message): string | undefined {
	const all = raw(m)
	if (all.length < m.size) return
	try {
		return new TextDecoder('utf-8', { fatal: true }).decode(all)
	} catch {
		return // the payload is not UTF-8
	}
}

/** Counts the retained messages in a topic and its subtopics, and returns the first of their topics. */
async function countRetained(at: string): Promise<{ number: number; topics: string[] }> {
	const topics: string[] = []
	async function walk(under: string): Promise<number> {
		let number = 0
		for (let cursor: string | undefined, first = true; first || cursor !== undefined; first = false) {
			const { items, next } = await unwrap(lacewing.GET('/topics', { params: { query: { under, cursor, limit: 1000 } } }))
			for (const level of items) {
				number += level.retained_below ?? 0
				if (level.retained) topics.push(level.topic)
				if (level.deeper && (level.retained_below ?? 0) > (level.retained ? 1 : 0) && topics.length <= kept) await walk(level.topic)
			}
			cursor = next
		}
		return number
	}
	const number = await walk(at)
	if (!message.value) return { number, topics }
	return { number: number + 1, topics: [at, ...topics] }
}

async function deleteRetained(branch: boolean) {
	await attempt(async () => {
		const { number, topics } = branch ? await countRetained(topic) : { number: 1, topics: [topic] }
		if (!number) return t.topics.nothing
		const messages = number > kept ? [] : (await Promise.all(topics.map((name) => unwrap(lacewing.GET('/retained', { params: { query: { topic: name } } })).catch(none)))).filter((m) => m !== null)
		const back = messages.filter((m) => text(m) !== undefined)
		const lost = number - back.length
		const sentence = !lost ? t.topics.back : number === lost ? t.topics.no_way_back : t.topics.partly_back(count(lost))
		const question = { title: branch ? t.topics.delete_all(count(number), plain(topic)) : t.topics.delete_one(plain(topic)), text: `${t.topics.means} ${sentence}`, action: t.topics.delete }
		if ((await confirmAction(question)) === undefined) return
		const { count: done } = await unwrap(node.DELETE('/retained', { params: { query: { filter: branch ? topic + '/#' : topic } } }))
		gone.value = back
		retained?.refresh()
		tree.refresh()
		return t.topics.deleted(done, count(done))
	})
}
async function undo() {
	await attempt(async () => {
		for (const m of gone.value) {
			const answer = await unwrap(v3.POST('/mqtt/publish', { body: { topic: m.topic, payload: text(m)!, qos: m.qos, retain: true, client_id: m.from } }))
			if (answer && typeof answer === 'object' && answer.code) throw new Error(`${m.topic}: ${answer.code}`)
			gone.value = gone.value.filter((other) => other !== m)
		}
		showToast(t.topics.is_back)
	})
	retained?.refresh()
	tree.refresh()
}

const wild = /(^|\/)[+#](\/|$)/ // matches filters, which cannot be published to
const levels: Column<Row>[] = [
	{ id: 'level', head: t.topics.topic },
	{ id: 'messages', head: t.topics.messages, about: t.topics.about.messages, text: (r) => (r.level ? rate(r.level.messages ?? 0) : ''), numeric: true },
	{ id: 'bytes', head: t.topics.bytes, text: (r) => (r.level ? (r.level.bytes ? bytes(r.level.bytes) : '0') : ''), numeric: true, from: 'm' },
	{ id: 'subscribers', head: t.menu.subscriptions, about: t.topics.about.subscribers, text: (r) => (r.level ? count(r.level.subscribers ?? 0) : ''), numeric: true, from: 'm' },
	{ id: 'retained', head: t.topics.retained, about: t.topics.about.retained, text: (r) => (r.level ? count(r.level.retained_below ?? 0) : ''), numeric: true },
]
const heavy: Column<Busy>[] = [
	{ id: 'topic', head: t.topics.topic },
	{ id: 'messages', head: t.topics.messages, text: (r) => rate(r.messages), numeric: true },
	{ id: 'bytes', head: t.topics.bytes, text: (r) => bytes(r.bytes), numeric: true, from: 'm' },
	{ id: 'publisher', head: t.topics.publisher, from: 'm' },
	{ id: 'share', head: t.topics.share, about: t.topics.about.share, text: (r) => share(r.share), numeric: true, from: 'm' },
]
</script>

<template>
	<form class="bar" role="search" @submit.prevent="go">
		<h1 v-if="topic" class="way">
			<a :href="to('topics')">{{ t.menu.topics }}</a>
			<template v-for="(step, i) in above" :key="i">
				<span class="quiet"> / </span>
				<a v-if="i < above.length - 1 && step.topic" :href="to('topics', step.topic)"><Name :text="step.level" /></a>
				<Name v-else :text="step.level" whole />
			</template>
		</h1>
		<h1 v-else class="unseen">{{ t.menu.topics }}</h1>
		<input v-if="!topic" v-model="typed" type="search" :aria-label="t.topics.go" :placeholder="t.topics.go" spellcheck="false" autocapitalize="none" />
		<template v-else>
			<a v-if="readers?.data.value" :href="to('subscriptions', '', { topic })">{{ t.topics.readers(readers.data.value.total, count(readers.data.value.total)) }}</a>
			<a :href="to('why', '', { topic })">{{ t.topics.why }}</a>
			<span class="end">
				<button v-if="message" type="button" @click="deleteRetained(false)">{{ t.topics.delete_this }} …</button>
				<button type="button" @click="deleteRetained(true)">{{ t.topics.delete_below }} …</button>
			</span>
		</template>
	</form>
	<p v-if="gone.length" class="bar" role="status">
		{{ t.topics.deleted(gone.length, count(gone.length)) }} <button type="button" @click="undo">{{ t.topics.undo }}</button>
	</p>
	<p v-if="tree.error.value" class="warning" role="alert">▲ {{ tree.data.value ? t.common.stale(tree.error.value) : tree.error.value }}</p>

	<section v-if="message">
		<h2>
			{{ t.topics.retained_value }}
			<span class="quiet">
				· QoS {{ message.qos }} · {{ moment(message.at) }}
				<template v-if="message.from"> · <a :href="to('client', message.from)"><Name :text="message.from" /></a></template>
			</span>
		</h2>
		<Payload :raw="raw(message)" :size="message.size" />
	</section>
	<p v-else-if="retained?.data.value === null" class="quiet">{{ t.topics.not_retained }}</p>
	<p v-else-if="retained?.error.value" class="warning" role="alert">▲ {{ retained.error.value }}</p>

	<section v-if="busiest?.length || !topic" class="narrow">
		<h2>{{ t.topics.busiest }}</h2>
		<Table :label="t.topics.busiest" :columns="heavy" :rows="busiest" :by="(r) => r.topic" :none="busy.error.value || t.topics.silent">
			<template #topic="{ row }"><a :href="to('topics', row.topic)"><Name :text="row.topic" /></a></template>
			<template #publisher="{ row }"><a v-if="row.publisher" :href="to('client', row.publisher)"><Name :text="row.publisher" /></a></template>
		</Table>
	</section>

	<section v-if="rows?.length || !topic" class="narrow">
		<h2>{{ topic ? t.topics.below : t.topics.tree }}</h2>
		<Table :label="t.topics.tree" :columns="levels" :rows="rows" :by="(r) => r.key" :none="t.topics.none">
			<template #level="{ row }">
				<span v-for="n in row.depth" :key="n" class="step"></span>
				<template v-if="row.level">
					<button v-if="row.level.deeper" type="button" class="plain twig" :aria-expanded="open.has(row.level.topic)" :aria-label="t.topics.open(plain(row.level.level))" @click="toggle(row.level.topic)">
						{{ open.has(row.level.topic) ? '▾' : '▸' }}
					</button>
					<span v-else class="twig"></span>
					<a v-if="row.level.topic" :href="wild.test(row.level.topic) ? to('subscriptions', '', { q: row.level.topic }) : to('topics', row.level.topic)"><Name :text="row.level.level" /></a>
					<Name v-else text="" />
				</template>
				<span v-else-if="row.full" class="quiet">{{ t.topics.too_many(count(maxRows)) }}</span>
				<button v-else type="button" class="plain" @click="more(row.more!)">{{ t.topics.more }}</button>
			</template>
		</Table>
	</section>
</template>

<style>
h2 .quiet { font-weight: 400; }
.way { font-weight: 400; overflow-wrap: anywhere; }
.way .name.whole { font-weight: 600; }
.step { display: inline-block; width: 18px; }
.twig { display: inline-block; width: 18px; text-align: center; }
button.twig { min-height: 0; line-height: 18px; padding: 0; }
</style>
