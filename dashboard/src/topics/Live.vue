<script setup lang="ts">
// The live messages of a topic filter, and a plot of one numeric field with a line for each topic.
import { computed, ref } from 'vue'
import { count, fromBase64, plain, reading } from '../format'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Chart from '../ui/Chart.vue'
import Icon from '../ui/Icon.vue'
import MessageList from './MessageList.vue'
import { samplesOf, watchMessages } from './messages'

const props = defineProps<{ filter: string }>()
const { messages, missed, hasGaps, paused, error } = watchMessages(props.filter)
const listed = 50
const plotted = 6 // topics; each has its own color

type Message = (typeof messages.value)[number]
const cache = new WeakMap<Message, Message & { raw: Uint8Array; samples: ReturnType<typeof samplesOf> }>()
const decoded = computed(() =>
	messages.value.map((m) => {
		if (!cache.has(m)) {
			const raw = fromBase64(m.payload)
			cache.set(m, { ...m, raw, samples: samplesOf({ ...m, raw }) })
		}
		return cache.get(m)!
	}),
)

const samples = computed(() => decoded.value.toReversed().flatMap((m) => m.samples))
const fields = computed(() => [...new Set(samples.value.flatMap((m) => [...m.fields.keys()]))].slice(0, 100))
const picked = ref<string>()
const field = computed({ get: () => picked.value ?? fields.value[0], set: (name) => (picked.value = name) })
const plot = computed(() => {
	const all = samples.value.filter((m) => m.fields.has(field.value!))
	const topics = [...new Set(all.map((m) => m.topic))].sort()
	const points = all.filter((m) => topics.indexOf(m.topic) < plotted).sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
	return {
		topics: topics.length,
		times: points.map((m) => Date.parse(m.at) / 1000),
		lines: topics.slice(0, plotted).map((topic) => ({ label: plain(topic), values: points.map((m) => (m.topic === topic ? m.fields.get(field.value!)! : null)) })),
	}
})
</script>

<template>
	<Card v-if="field !== undefined && samples.length > 1" :title="t.topics.plot">
		<template #actions>
			<span v-if="plot.topics > plotted" class="quiet small">{{ t.topics.plotted(plotted, count(plot.topics)) }}</span>
			<select v-model="field" :aria-label="t.topics.field">
				<option v-for="name in fields" :key="name" :value="name">{{ plain(name) || t.client.payload }}</option>
			</select>
		</template>
		<Chart v-if="plot.times.length > 1" :label="field || t.client.payload" :times="plot.times" :lines="plot.lines" :format="reading" :height="160" readings />
		<p v-else class="quiet">{{ t.topics.one_value }}</p>
	</Card>
	<Card :title="t.topics.live" flush>
		<template #actions>
			<span v-if="error || missed" class="small" :class="error ? 'critical' : 'quiet'">{{ error || t.topics.sampled(count(missed)) }}</span>
			<span v-if="hasGaps" class="small warning">{{ t.topics.gaps }}</span>
			<button type="button" class="tool" @click="paused = !paused"><Icon :name="paused ? 'play' : 'pause'" />{{ paused ? t.topics.resume : t.topics.pause }}</button>
		</template>
		<MessageList :lines="decoded.slice(0, listed)" :none="t.topics.waiting(plain(filter))" />
	</Card>
</template>
