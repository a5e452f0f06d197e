<script setup lang="ts">
// The audit log: who changed what, with the values before and after.
import { computed, ref, shallowRef, watch } from 'vue'
import { lineOf } from '../access/lists'
import { download, lacewing, unwrap, type Schemas } from '../api'
import { attempt } from '../feedback'
import { count, moment, plain } from '../format'
import { spans, type Span } from '../history'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Dialog from '../ui/Dialog.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Icon from '../ui/Icon.vue'
import Json from '../ui/Json.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'

type Entry = Schemas['AuditEntry']
const a = t.audit
const size = 50
const actor = parameter('actor', '')
const target = parameter('target', '')
const result = parameter<Entry['result'] | ''>('result', '', Object.keys(a.results))
const span = parameter<Span | ''>('span', '', Object.keys(spans))
const filters = [actor, target, result, span]
const query = () => ({ actor: actor.value || undefined, target: target.value || undefined, result: result.value || undefined, since: span.value ? new Date(Date.now() - spans[span.value] * 1000).toISOString() : undefined })

const cursors = ref<string[]>([])
watch(filters, () => (cursors.value = []), { flush: 'sync' })
const { data, error } = poll((signal) => unwrap(lacewing.GET('/audit', { params: { query: { ...query(), cursor: cursors.value.at(-1), limit: size } }, signal })), 5, [...filters, () => cursors.value.at(-1)])
const exportAll = () => attempt(async () => void (await download(lacewing.GET('/audit/export', { params: { query: query() }, parseAs: 'blob' }), 'audit.jsonl')))

const tones = { ok: 'good', failed: 'warning', denied: 'critical', unknown: 'off' } as const
/** The operations whose names do not say what a user has done. */
const actionNames = new Map([
	['put_common_access', 'save the access rules for all clients'],
	['delete_common_access', 'delete the access rules for all clients'],
	['put_user_access', 'save the access rules of a user'],
	['delete_user_access', 'delete the access rules of a user'],
	['act_on_clients', 'kick, ban or delete clients'],
	['act_on_connector', 'start or stop a connector'],
])

/** Says what a request has done with groups, because one operation makes every change. It returns '' for a request that is too long to be recorded whole. */
function describeGroupChanges({ before, after }: Entry) {
	const { items = [], cleanup } = (Array.isArray(after) ? { items: after } : (after ?? {})) as Partial<Schemas['GroupChanges']>
	const has = (test: (change: Schemas['GroupChange']) => unknown) => items.some(test)
	const existed = (name: string) => typeof before === 'string' || Object.hasOwn(before ?? {}, name)
	const isMove = has((from) => from.remove_rules?.some((rule) => has((to) => to !== from && to.add_rules?.some((added) => lineOf(added) === lineOf(rule)))))
	const acts = {
		'move rules to another group': isMove,
		'create a group': has((c) => c.rules && !existed(c.name)),
		'delete a group': has((c) => c.delete),
		'change the rules of a group': has((c) => (c.rules && existed(c.name)) || (!isMove && (c.add_rules?.length || c.remove_rules?.length))),
		'add or edit a member': has((c) => c.add_members?.length),
		'remove a member': has((c) => c.remove_members?.length),
		'clean up after a sale': cleanup,
	}
	return Object.entries(acts).flatMap(([text, isDone]) => (isDone ? text : [])).join(', ')
}
function words(entry: Entry) {
	const { action, target } = entry
	const text = (action === 'change_access_groups' && describeGroupChanges(entry)) || (actionNames.get(action) ?? action.replace(/^put_/, 'save_').replaceAll('_', ' '))
	return target?.startsWith('dry run of') ? `Dry run: ${text}` : text.charAt(0).toUpperCase() + text.slice(1)
}
const columns: Column<Entry>[] = [
	{ id: 'time', head: t.events.at, text: (e) => moment(e.time), from: 'm' },
	{ id: 'actor', head: a.actor, name: (e) => e.actor },
	{ id: 'action', head: a.action, text: words, wraps: true },
	{ id: 'target', head: a.target, name: (e) => e.target, wraps: true, from: 'm' },
	{ id: 'result', head: a.result },
	{ id: 'address', head: t.clients.address, text: (e) => e.address ?? a.types.ctl, from: 'l' },
]

const opened = shallowRef<Entry>()
const facts = computed(() => {
	const e = opened.value!
	const all: Fact[] = [
		{ name: t.events.at, value: moment(e.time) },
		{ name: a.actor, value: [plain(e.actor), a.types[e.actor_type], e.role && t.roles.names[e.role]].filter(Boolean).join(' · ') },
		{ name: t.clients.address, client: e.address },
		{ name: 'X-Forwarded-For', client: e.forwarded_for },
		{ name: t.clients.node, client: e.node },
		{ name: a.action, client: [e.action, e.api && `(${e.api})`].filter(Boolean).join(' ') },
		{ name: a.target, client: e.target },
		...Object.entries(e.parameters ?? {}).map(([name, client]) => ({ name: plain(name), client })),
		{ name: a.result, value: a.results[e.result] },
	]
	return all.filter((fact) => fact.value ?? fact.client)
})
</script>

<template>
	<Page :title="t.menu.audit" :about="t.about.audit" :error="error">
		<template #actions><button type="button" @click="exportAll"><Icon name="download" />{{ t.common.export }}</button></template>
		<Card flush>
			<template #head>
				<SearchBox v-model="target" :label="a.search" />
				<SearchBox v-model="actor" :label="a.search_actor" />
				<select v-model="result" :aria-label="a.result">
					<option value="">{{ a.all_results }}</option>
					<option v-for="(text, id) in a.results" :key="id" :value="id">{{ text }}</option>
				</select>
				<select v-model="span" :aria-label="t.history.span">
					<option value="">{{ a.any_time }}</option>
					<option v-for="(text, id) in t.history.spans" :key="id" :value="id">{{ a.last(text) }}</option>
				</select>
			</template>
			<Table :label="t.menu.audit" :columns="columns" :rows="data?.items" :by="(e) => e.id" :none="a.none" icon="log">
				<template #result="{ row }">
					<Badge :tone="tones[row.result]">{{ a.results[row.result] }}</Badge> <span v-if="row.count" class="quiet">×{{ count(row.count) }}</span>
				</template>
				<template #actions="{ row }"><button type="button" class="plain" @click="opened = row">{{ t.overview.details }}</button></template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
		<Dialog v-if="opened" :title="words(opened)" wide @close="opened = undefined" @submit="opened = undefined">
			<Facts :facts="facts" />
			<Notice v-if="opened.error" tone="warning">{{ plain(opened.error) }}</Notice>
			<Notice v-if="opened.pending || opened.restored">{{ opened.pending ? a.pending : a.restored }}</Notice>
			<div v-if="opened.before !== undefined || opened.after !== undefined" class="fields">
				<div v-for="side in ['before', 'after'] as const" :key="side" class="stack tight">
					<h3>{{ a[side] }}</h3>
					<Json v-if="opened[side] !== undefined" :text="JSON.stringify(opened[side])" />
					<p v-else class="quiet">{{ t.common.not_set }}</p>
				</div>
			</div>
			<template #buttons><button>{{ t.common.close }}</button></template>
		</Dialog>
	</Page>
</template>
