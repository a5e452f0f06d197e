<script setup lang="ts">
// The users, groups and common rules that allow a topic.
import { ref, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { moment } from '../format'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'
import { linkToGroup } from './groups'

const g = t.groups
const size = 50
const topic = parameter('topic', '')
const cursors = ref<string[]>([])
watch(topic, () => (cursors.value = []), { flush: 'sync' })
const { data, error } = poll(
	async (signal) => (topic.value ? unwrap(lacewing.GET('/acl/grants', { params: { query: { topic: topic.value, cursor: cursors.value.at(-1), limit: size } }, signal })) : { items: [], total: 0 }),
	60,
	[topic, () => cursors.value.at(-1)],
)
const columns: Column<Schemas['TopicGrant']>[] = [
	{ id: 'action', head: t.acl.loses, text: (r) => t.acl.actions[r.action] },
	{ id: 'username', head: t.clients.username, name: (r) => r.username, link: (r) => r.username && to('device', r.username) },
	{ id: 'source', head: g.source, name: (r) => r.group ?? g.sources[r.source], link: (r) => r.group && linkToGroup(r.group) },
	{ id: 'until', head: g.until, text: (r) => (r.until ? moment(r.until) : '–'), from: 'm' },
	{ id: 'rule', head: g.rule, name: (r) => r.rule, wraps: true, from: 'm' },
]
</script>

<template>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Card flush>
		<template #head><SearchBox v-model="topic" :label="g.topic" /></template>
		<Table v-if="!error" :label="g.who" :columns="columns" :rows="data?.items" :by="(r) => JSON.stringify(r)" :none="topic ? g.nobody : g.ask" icon="shield" />
		<Pager v-model="cursors" :size="size" :page="data" />
		<p class="foot quiet">{{ g.not_covered }}</p>
	</Card>
</template>
