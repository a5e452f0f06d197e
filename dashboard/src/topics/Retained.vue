<script setup lang="ts">
// The retained message of a topic. Deleted messages are kept until the page is left, so that Undo can publish them again.
import { shallowRef } from 'vue'
import { unwrap, lacewing, node, orNull, v3, type Schemas } from '../api'
import { ask, attempt } from '../feedback'
import { count, fromBase64, moment, plain, utf8 } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Payload from '../ui/Payload.vue'

type Message = Schemas['StoredMessage']
const { topic } = defineProps<{ topic: string; /** Whether the topic has subtopics. */ branch: boolean }>()
const emit = defineEmits<{ changed: [] }>()

const read = (topic: string, signal?: AbortSignal) => unwrap(lacewing.GET('/retained', { params: { query: { topic, decode: true } }, signal })).catch(orNull)
const { data: message, error, refresh } = poll((signal) => read(topic, signal))

const kept = 200 // the most messages that Undo can restore
const gone = shallowRef<Message[]>([])

/** Returns the payload as text, or undefined if it is truncated or binary. The API can publish only text. */
function text(m: Message): string | undefined {
	const raw = fromBase64(m.payload)
	return raw.length < m.size ? undefined : utf8(raw)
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

const remove = (below: boolean) =>
	attempt(async () => {
		const { number, topics } = below ? await countRetained(topic) : { number: 1, topics: [topic] }
		if (!number) return t.topics.nothing
		const messages = number > kept ? [] : (await Promise.all(topics.map((name) => read(name)))).filter((m) => m !== null)
		const back = messages.filter((m) => text(m) !== undefined)
		const lost = number - back.length
		await ask({
			title: below ? t.topics.delete_all(count(number), plain(topic)) : t.topics.delete_one(plain(topic)),
			text: `${t.topics.means} ${!lost ? t.topics.back : number === lost ? t.topics.no_way_back : t.topics.partly_back(count(lost))}`,
			action: t.common.delete,
			danger: true,
			async run() {
				const { count: done } = await unwrap(node.DELETE('/retained', { params: { query: { filter: below ? topic + '/#' : topic } } }))
				gone.value = back
				refresh()
				emit('changed')
				return back.length ? undefined : t.topics.deleted(done, count(done))
			},
		})
	})

const undo = () =>
	attempt(async () => {
		for (const m of gone.value) {
			await unwrap(v3.POST('/mqtt/publish', { body: { topic: m.topic, payload: text(m)!, qos: m.qos, retain: true, client_id: m.from } }))
			gone.value = gone.value.filter((other) => other !== m)
		}
		refresh()
		emit('changed')
		return t.topics.is_back
	})
</script>

<template>
	<Card :title="t.topics.retained_value">
		<template #actions>
			<button v-if="message" type="button" class="plain danger" @click="remove(false)">{{ t.common.delete }}</button>
			<button v-if="branch" type="button" class="plain danger" @click="remove(true)">{{ t.topics.delete_below }}</button>
		</template>
		<Notice v-if="gone.length">
			{{ t.topics.deleted(gone.length, count(gone.length)) }}
			<template #actions><button type="button" @click="undo">{{ t.topics.undo }}</button></template>
		</Notice>
		<Payload v-if="message" :raw="fromBase64(message.payload)" :size="message.size" :decoded="message.decoded">
			<span class="quiet small">QoS {{ message.qos }} · {{ moment(message.at) }}</span>
			<a v-if="message.from" :href="to('client', message.from)"><Name :text="message.from" whole /></a>
		</Payload>
		<p v-else class="quiet">{{ error || (message === null ? t.topics.not_retained : t.common.loading) }}</p>
	</Card>
</template>
