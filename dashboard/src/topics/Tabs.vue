<script setup lang="ts">
// The two views of a topic's messages: the live ones, which are the slot, and the history that a stream has recorded.
import { computed, defineAsyncComponent } from 'vue'
import { lacewing, unwrap } from '../api'
import { attempt, useTask } from '../feedback'
import { plain, sentence } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { record } from '../streams/streams'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Segments from '../ui/Segments.vue'
import { intersect } from './filters'

const History = defineAsyncComponent(() => import('../streams/History.vue'))
const { topic, filter } = defineProps<{ topic: string; /** Matches the topic and its subtopics. */ filter: string }>()
const s = t.streams
const tab = parameter<'live' | 'history'>('tab', 'live', ['history'])

const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/streams', { signal })))

/** The parts of the filter that streams record. */
const parts = computed(() => data.value?.items.flatMap((stream) => stream.filters.flatMap((recorded) => intersect(recorded, filter) ?? []).map((part) => ({ stream, filter: part }))))
const source = computed(() => parts.value?.find((part) => part.filter === filter || part.filter === topic))
/** The recorded parts that the history of `source` does not show. */
const others = computed(() => (source.value?.filter === filter ? [] : (parts.value?.filter((part) => part !== source.value) ?? [])))
const system = topic.startsWith('$')
const recordable = computed(() => can('admin') && !system && parts.value?.length === 0)

const { busy, run } = useTask()
const start = () =>
	run(() =>
		attempt(async () => {
			const text = await record(filter, data.value!.items)
			await refresh()
			tab.value = 'history'
			return text
		}),
	)
</script>

<template>
	<div class="topic-tabs">
		<Segments v-model="tab" :label="t.mqtt.messages" :choices="s.tabs" tabs />
		<button v-if="recordable && tab === 'live'" type="button" class="plain" :disabled="busy" @click="start"><Icon name="history" />{{ s.record }}</button>
	</div>
	<slot v-if="tab === 'live'" />
	<template v-else-if="source">
		<Notice v-if="source.stream.problem" tone="warning">{{ sentence(source.stream.problem) }}</Notice>
		<Notice v-if="others.length">
			{{ s.also_recorded }}
			<a v-for="part in others" :key="part.filter" class="spaced" :href="to('topics', part.filter, { tab })"><Name :text="part.filter" whole /></a>
		</Notice>
		<History :key="source.stream.name + '/' + source.filter" :stream="source.stream" :filter="source.filter" />
		<p class="quiet small">
			<Name :text="source.filter" whole /> · {{ t.menu.stream }} <a :href="to('stream', source.stream.name)">{{ source.stream.name }}</a>
		</p>
	</template>
	<Card v-else flush>
		<Empty v-if="!parts" :text="error || t.common.loading" />
		<Empty v-else-if="parts.length" icon="history" :text="s.partly">
			<a v-for="part in parts" :key="part.filter" :href="to('topics', part.filter, { tab })"><Name :text="part.filter" whole /></a>
		</Empty>
		<Empty v-else icon="history" :text="system ? s.system : recordable ? s.not_recorded(plain(filter)) : s.ask_admin">
			<button v-if="recordable" type="button" class="primary" :disabled="busy" @click="start">{{ s.record }}</button>
		</Empty>
	</Card>
</template>

<style>
.topic-tabs { position: relative; }
.topic-tabs > button { position: absolute; inset: 0 0 auto auto; margin-top: 4px; }
</style>
