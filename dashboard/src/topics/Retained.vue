<script setup lang="ts">
// The retained message of a topic.
import { unwrap, lacewing, node, orNull } from '../api'
import { ask, attempt } from '../feedback'
import { count, fromBase64, moment, plain } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Payload from '../ui/Payload.vue'

const { topic } = defineProps<{ topic: string; /** Whether the topic has subtopics. */ branch: boolean }>()
const emit = defineEmits<{ changed: [] }>()

const { data: message, error, refresh } = poll((signal) => unwrap(lacewing.GET('/retained', { params: { query: { topic, decode: true } }, signal })).catch(orNull))

/** Counts the retained messages in the topic and its subtopics. */
async function countAll(): Promise<number> {
	let number = message.value ? 1 : 0
	let cursor: string | undefined
	do {
		const { items, next } = await unwrap(lacewing.GET('/topics', { params: { query: { under: topic, cursor, limit: 1000 } } }))
		for (const level of items) number += level.retained_below ?? 0
		cursor = next
	} while (cursor !== undefined)
	return number
}

const remove = (below: boolean) =>
	attempt(async () => {
		const number = below ? await countAll() : 1
		if (!number) return t.topics.nothing
		await ask({
			title: below ? t.topics.delete_all(count(number), plain(topic)) : t.topics.delete_one(plain(topic)),
			text: t.topics.means,
			action: t.common.delete,
			danger: true,
			async run() {
				const { count: done } = await unwrap(node.DELETE('/retained', { params: { query: { filter: below ? topic + '/#' : topic } } }))
				refresh()
				emit('changed')
				return t.topics.deleted(done, count(done))
			},
		})
	})
</script>

<template>
	<Card :title="t.topics.retained_value">
		<template #actions>
			<button v-if="message" type="button" class="plain danger" @click="remove(false)">{{ t.common.delete }}</button>
			<button v-if="branch" type="button" class="plain danger" @click="remove(true)">{{ t.topics.delete_below }}</button>
		</template>
		<Payload v-if="message" :raw="fromBase64(message.payload)" :size="message.size" :decoded="message.decoded">
			<span class="quiet small">QoS {{ message.qos }} · {{ moment(message.at) }}</span>
			<a v-if="message.from" :href="to('client', message.from)"><Name :text="message.from" whole /></a>
		</Payload>
		<p v-else class="quiet">{{ error || (message === null ? t.topics.not_retained : t.common.loading) }}</p>
	</Card>
</template>
