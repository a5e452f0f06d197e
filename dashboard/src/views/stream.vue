<script setup lang="ts">
// One stream with its limits, its actions and its messages.
import { computed, ref, useTemplateRef } from 'vue'
import { lacewing, unwrap } from '../api'
import { binaryBytes, count, moment, sentence, since } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, route, to } from '../route'
import History from '../streams/History.vue'
import { ageLimit, change, purge, remove, sizeLimit } from '../streams/streams'
import StreamState from '../streams/StreamState.vue'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const s = t.streams
const topic = parameter('topic', '')
const name = route.value.id
// Unlike the route of one stream, the list also describes a stream whose home node is down.
const { data: stream, error, refresh } = poll(async (signal) => (await unwrap(lacewing.GET('/streams', { signal }))).items.find((other) => other.name === name) ?? null)
const history = useTemplateRef('history')
// Edit and Delete name the version in `stream`, so they have to wait for the one that a change has made.
const outdated = ref(false)

async function run(action: typeof change) {
	if (!(await action(stream.value!))) return
	if (action === remove) return void (location.hash = to('streams'))
	outdated.value = true
	await refresh()
	outdated.value = false
	history.value?.refresh()
}

const tiles = computed((): Fact[] => {
	const now = stream.value!
	return [
		{ name: t.mqtt.messages, value: count(now.messages), note: now.node && s.home(now.node) },
		{ name: s.size, value: binaryBytes(now.bytes), note: s.limit(sizeLimit(now)) },
		{ name: t.usage.on_disk, value: binaryBytes(now.disk_bytes), about: t.usage.on_disk_about },
		{ name: s.oldest, value: since(now.oldest), about: moment(now.oldest), note: s.limit(ageLimit(now)) },
		{ name: s.readers, value: count(now.readers), about: s.readers_about, note: now.replay === false ? s.replay_off : undefined },
		{ name: s.gaps, value: count(now.gaps), about: s.gaps_about, bad: now.gaps > 0 },
		...(now.dropped ? [{ name: t.connectors.dropped, value: count(now.dropped), bad: true }] : []),
	]
})
</script>

<template>
	<Page :name="name" parent="streams" :error="error">
		<template #status><StreamState v-if="stream" :stream="stream" /></template>
		<template v-if="stream && can('admin')" #actions>
			<button v-if="stream.source !== 'file'" type="button" :disabled="outdated" @click="run(change)">{{ t.common.edit }}</button>
			<button v-if="!topic" type="button" class="danger" @click="run(purge)">{{ t.connectors.purge }}</button>
			<button v-if="stream.source !== 'file'" type="button" class="danger" :disabled="outdated" @click="run(remove)">{{ t.common.delete }}</button>
		</template>
		<template v-if="stream">
			<p v-if="stream.filters.length" class="bar">
				<span class="quiet">{{ s.filters }}</span>
				<a v-for="filter in stream.filters" :key="filter" :href="to('topics', filter, { tab: 'history' })"><Name :text="filter" whole /></a>
			</p>
			<Notice v-if="stream.problem" tone="warning">{{ sentence(stream.problem) }}</Notice>
			<Notice v-for="warning in stream.warnings" :key="warning" tone="warning">{{ sentence(warning) }}</Notice>
			<Notice v-if="stream.source !== 'api'">{{ stream.source === 'file' ? t.common.from_file : s.undefined }}</Notice>
			<Notice v-if="stream.state === 'unavailable'" tone="critical">{{ s.unavailable }}</Notice>
			<template v-else>
				<Facts :facts="tiles" tiles />
				<Notice v-if="topic">
					{{ s.only_topic }} <Name :text="topic" whole />
					<template #actions><button type="button" @click="topic = ''">{{ s.all_topics }}</button></template>
				</Notice>
				<History v-if="can('operator')" ref="history" :key="topic" :stream="stream" :filter="topic || undefined" />
				<Card v-else flush><Empty icon="shield" :text="t.topics.no_payloads" /></Card>
			</template>
		</template>
		<Card v-else flush><Empty :text="stream === null ? t.shell.no_view : t.common.loading" /></Card>
	</Page>
</template>
