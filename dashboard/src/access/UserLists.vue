<script setup lang="ts">
// The usernames that have their own access rules, and the list for all clients.
import { ref, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { count } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'
import RuleList from './RuleList.vue'

const size = 50
const q = parameter('q', '')
const cursors = ref<string[]>([])
watch(q, () => (cursors.value = []), { flush: 'sync' })
const { data, error } = poll((signal) => unwrap(lacewing.GET('/acl/users', { params: { query: { q: q.value || undefined, cursor: cursors.value.at(-1), limit: size } }, signal })), 15, [q, () => cursors.value.at(-1)])
const { data: memberships } = poll((signal) => unwrap(lacewing.GET('/acl/memberships', { params: { query: { limit: 1 } }, signal })), 15)

const add = () =>
	ask({
		title: t.lists.add,
		action: t.common.add,
		fields: { name: { label: t.clients.username, required: true, mono: true, trims: true } },
		run: async ({ name }) => void (location.hash = to('device', name)),
	})
const columns: Column<Schemas['UserAccess']>[] = [
	{ id: 'username', head: t.clients.username, name: (u) => u.username, link: (u) => to('device', u.username) },
	{ id: 'rules', head: t.lists.own_rules, text: (u) => count(u.rules.length), numeric: true },
]
</script>

<template>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Notice v-if="data && !data.enabled" tone="warning">{{ t.lists.off }}</Notice>
	<Notice v-if="memberships?.total">{{ t.lists.also_groups }}</Notice>
	<Card flush>
		<template #head><SearchBox v-model="q" :label="t.devices.search" /></template>
		<template v-if="can('provisioner')" #actions><button type="button" @click="add"><Icon name="plus" />{{ t.lists.add }}</button></template>
		<Table :label="t.lists.tab" :columns="columns" :rows="data?.items" :by="(u) => u.username" :none="q ? t.devices.no_match : t.lists.none" icon="shield" />
		<Pager v-model="cursors" :size="size" :page="data" />
	</Card>
	<RuleList v-if="can('viewer')" />
</template>
