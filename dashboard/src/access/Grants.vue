<script setup lang="ts">
// The users, groups and common rules that allow a topic.
import { computed, ref, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { moment } from '../format'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'
import { linkToGroup, refreshAtExpiry } from './groups'

const g = t.groups
const size = 50
const topic = parameter('topic', '')
const cursors = ref<string[]>([])
watch(topic, () => (cursors.value = []), { flush: 'sync' })
const { data, error, refresh } = poll(
	async (signal) => (topic.value ? unwrap(lacewing.GET('/acl/grants', { params: { query: { topic: topic.value, cursor: cursors.value.at(-1), limit: size } }, signal })) : { items: [], total: 0 }),
	60,
	[topic, () => cursors.value.at(-1)],
)
refreshAtExpiry(data, refresh)

// The row of a group itself says something new only if no member has its rule. The members of the last group may be on the next page.
const rows = computed(() => {
	const page: Schemas['TopicGrants'] | undefined = data.value
	const continues = (r: Schemas['TopicGrant']) => page!.next && page!.items.at(-1)!.group === r.group
	const hasMember = (r: Schemas['TopicGrant']) => page!.items.some((m) => m.username && m.group === r.group && m.action === r.action && m.rule === r.rule)
	return page?.items.filter((r) => !r.group || r.username || !(hasMember(r) || continues(r)))
})
const columns: Column<Schemas['TopicGrant']>[] = [
	{ id: 'action', head: t.acl.loses, text: (r) => t.acl.actions[r.action] },
	{ id: 'username', head: t.clients.username, wraps: true },
	{ id: 'source', head: g.source, name: (r) => r.group ?? g.sources[r.source], link: (r) => r.group && linkToGroup(r.group) },
	{ id: 'until', head: g.until, text: (r) => (r.until ? moment(r.until) : '–'), from: 'm' },
	{ id: 'rule', head: g.rule, name: (r) => r.rule, wraps: true, from: 'm' },
]
</script>

<template>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Card flush>
		<template #head><SearchBox v-model="topic" :label="g.topic" /></template>
		<Table v-if="!error" :label="g.who" :columns="columns" :rows="rows" :by="(r) => JSON.stringify(r)" :none="topic ? g.nobody : g.ask" icon="shield">
			<template #username="{ row }">
				<a v-if="row.username" :href="to('device', row.username)"><Name :text="row.username" /></a>
				<span v-else class="quiet">{{ row.group ? g.no_member : g.matching_clients }}</span>
			</template>
		</Table>
		<Pager v-model="cursors" :size="size" :page="data" />
		<p class="foot quiet">{{ g.not_covered }}</p>
	</Card>
</template>
