<script setup lang="ts">
// The access groups, or one of them.
import { ref, watch } from 'vue'
import { ApiError, lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { count } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, proceed } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'
import Group from './Group.vue'
import { changeGroups, findGroup, linkToGroup } from './groups'

const g = t.groups
const size = 50
const q = parameter('q', '')
const opened = parameter('group', '')
const cursors = ref<string[]>([])
watch(q, () => (cursors.value = []), { flush: 'sync' })
const { data, error } = poll(
	(signal) => unwrap(lacewing.GET('/acl/groups', { params: { query: { q: q.value || undefined, cursor: cursors.value.at(-1), limit: size } }, signal })),
	15,
	[q, opened, () => cursors.value.at(-1)],
)

const add = () =>
	ask({
		title: g.add,
		action: t.common.add,
		fields: { name: { label: g.name, required: true, mono: true, trims: true, blame: /name|exists/ } },
		async run({ name }) {
			if (await findGroup(name)) throw new ApiError(409, g.exists) // the request would remove its rules
			const text = await changeGroups({ name, rules: [] })
			proceed(linkToGroup(name))
			return text
		},
	})
const columns: Column<Schemas['AccessGroup']>[] = [
	{ id: 'name', head: g.group, name: (row) => row.name, link: (row) => linkToGroup(row.name) },
	{ id: 'rules', head: t.acl.rules, text: (row) => count(row.rules.length), numeric: true },
	{ id: 'members', head: g.members, text: (row) => count(row.members), numeric: true },
]
</script>

<template>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Notice v-if="data && !data.enabled" tone="warning">{{ t.lists.off }}</Notice>
	<Group v-if="opened" :key="opened" :name="opened" />
	<Card v-else flush>
		<template #head><SearchBox v-model="q" :label="g.search" /></template>
		<template v-if="can('provisioner')" #actions><button type="button" @click="add"><Icon name="plus" />{{ g.add }}</button></template>
		<Table :label="g.tab" :columns="columns" :rows="data?.items" :by="(row) => row.name" :none="q ? g.no_match : g.none" icon="shield" />
		<Pager v-model="cursors" :size="size" :page="data" />
	</Card>
</template>
