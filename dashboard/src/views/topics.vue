<script setup lang="ts">
// The topic tree, which loads one branch at a time, beside the live, retained and recorded messages of the chosen topic.
import { computed, reactive, ref, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count, plain, rate } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { route, to } from '../route'
import { t } from '../texts'
import Busiest from '../topics/Busiest.vue'
import { hasWildcard } from '../topics/filters'
import Live from '../topics/Live.vue'
import Retained from '../topics/Retained.vue'
import Tabs from '../topics/Tabs.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type Level = Schemas['TopicLevel']
/** A row shows a level, or ends the branch `under` with a link to its wildcard subscriptions or with "Show more". */
type Row = { key: string; depth: number; level?: Level; wildcards?: boolean; under?: string }

const topic = computed(() => (route.value.view === 'topics' ? route.value.id : ''))
const wild = computed(() => hasWildcard(topic.value))
const filter = computed(() => (wild.value ? topic.value : topic.value + '/#'))
// The tab and the time range stay as they are, so that the user can compare topics.
const linkTo = (name: string) => to('topics', name, { ...route.value.query, field: undefined })
const typed = ref('')
const go = () => (location.hash = linkTo(typed.value.trim()))

// The expanded branches, each with the number of rows to load. The way to the chosen topic is always expanded.
const page = 100
const maxRows = 1000
const open = reactive(new Map<string | undefined, number>([[undefined, page]]))
watch(
	topic,
	(name) => {
		const levels = name ? name.split('/').slice(0, 16) : []
		for (const above of levels.map((_, i) => levels.slice(0, i + 1).join('/'))) if (!open.has(above)) open.set(above, page)
	},
	{ immediate: true },
)
const tree = poll(
	async (signal) => new Map(await Promise.all([...open].map(async ([under, limit]) => [under, await unwrap(lacewing.GET('/topics', { params: { query: { under, limit } }, signal }))] as const))),
	5,
	[() => JSON.stringify([...open])],
)
function below(under: string | undefined, depth: number): Row[] {
	const branch = tree.data.value?.get(under)
	if (!branch) return []
	const levels = branch.items.filter(({ level }) => !hasWildcard(level))
	const rows = levels.flatMap((level): Row[] => [{ key: level.topic, depth, level }, ...(open.has(level.topic) ? below(level.topic, depth + 1) : [])])
	if (branch.next !== undefined) rows.push({ key: under + '\0more', depth, under })
	if (levels.length < branch.items.length) rows.push({ key: under + '\0wildcards', depth, under, wildcards: true })
	return rows
}
const rows = computed(() => tree.data.value && below(undefined, 0))
const branch = computed(() => !!tree.data.value?.get(topic.value)?.items.length)
const toggle = (name: string) => open.delete(name) || open.set(name, page)
const more = (under?: string) => open.set(under, Math.min(maxRows, open.get(under)! * 3))

// A topic that has been chosen stays expanded only while it has subtopics, so that browsing does not pile up requests.
watch(topic, (_, before) => tree.data.value?.get(before)?.items.length === 0 && open.delete(before))

// For a branch or a filter, the subscriptions below it are counted; for a single topic, those that match it.
const search = computed(() => (wild.value ? { q: topic.value } : branch.value ? { q: topic.value + '/' } : { topic: topic.value }))
const readers = poll(async (signal) => topic.value && unwrap(lacewing.GET('/subscriptions', { params: { query: { ...search.value, limit: 1 } }, signal })), 10, [() => JSON.stringify(search.value)])

const columns: Column<Row>[] = [
	{ id: 'level', head: t.topics.topic },
	{ id: 'messages', head: t.topics.messages, about: t.topics.about.messages, text: (r) => (r.level ? rate(r.level.messages ?? 0) : ''), numeric: true },
	{ id: 'retained', head: t.topics.retained, about: t.topics.about.retained, text: (r) => (r.level ? count(r.level.retained_below ?? 0) : ''), numeric: true, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.topics" :about="t.about.topics" :error="tree.error.value">
		<div class="split topics">
			<Card flush>
				<template #head>
					<form class="inline-form" @submit.prevent="go">
						<input v-model="typed" class="mono" :aria-label="t.topics.go" :placeholder="t.topics.go" spellcheck="false" autocapitalize="none" />
						<button>{{ t.topics.show }}</button>
					</form>
				</template>
				<Table :label="t.menu.topics" :columns="columns" :rows="rows" :by="(r) => r.key" :chosen="topic || undefined" :none="t.topics.none" icon="tree" limited>
					<template #level="{ row }">
						<span class="branch" :style="{ paddingInlineStart: `${row.depth * 14}px` }">
							<template v-if="row.level">
								<button v-if="row.level.deeper" type="button" class="tool twig" :aria-expanded="open.has(row.key)" :aria-label="t.topics.open(plain(row.level.level))" @click="toggle(row.key)">
									<Icon :name="open.has(row.key) ? 'expanded' : 'collapsed'" />
								</button>
								<span v-else class="twig"></span>
								<a v-if="row.key" :href="linkTo(row.key)"><Name :text="row.level.level" /></a>
								<Name v-else text="" />
							</template>
							<a v-else-if="row.wildcards" class="wildcards small" :href="to('subscriptions', '', { q: row.under === undefined ? '' : row.under + '/' })">{{ t.topics.wildcards }}</a>
							<span v-else-if="open.get(row.under)! >= maxRows" class="quiet">{{ t.topics.too_many(count(maxRows)) }}</span>
							<button v-else type="button" class="plain" @click="more(row.under)">{{ t.topics.more }}</button>
						</span>
					</template>
				</Table>
			</Card>
			<div v-if="topic" :key="topic" class="stack">
				<div class="bar">
					<h2><Name :text="topic" whole /></h2>
					<span class="end"></span>
					<a v-if="readers.data.value" class="button" :href="to('subscriptions', '', search)">{{ t.subscriptions.found(readers.data.value.total, count(readers.data.value.total)) }}</a>
					<template v-if="!wild">
						<a class="button" :href="to('explain', '', { topic })">{{ t.topics.why }}</a>
						<a v-if="can('operator')" class="button" :href="to('mqtt', '', { topic })">{{ t.mqtt.publish }}</a>
					</template>
				</div>
				<Tabs v-if="can('operator')" :topic="topic" :filter="filter">
					<Live :filter="filter" />
					<Retained v-if="!wild" :topic="topic" :branch="branch" @changed="tree.refresh" />
				</Tabs>
				<Card v-else flush><Empty icon="shield" :text="t.topics.no_payloads" /></Card>
			</div>
			<Busiest v-else :limit="20" />
		</div>
	</Page>
</template>

<style>
.split.topics { grid-template-columns: minmax(370px, 1fr) minmax(0, 2fr); }
.topics > .card:first-child { position: sticky; top: 64px; }
.topics > .card:first-child .rows { max-height: calc(100vh - 200px); }
.topics > .card:first-child td { max-width: 200px; }
.topics .head > form { flex: 1; }
.branch { display: flex; align-items: center; margin-inline-start: -8px; }
.branch > a { overflow: hidden; text-overflow: ellipsis; color: var(--ink); }
.branch > a.wildcards { margin-inline-start: 24px; color: var(--quiet); }
.branch .twig, .branch button.twig { flex: none; width: 24px; min-width: 0; min-height: 24px; margin-block: -2px; padding: 0; }
@media (max-width: 1099px) {
	.split.topics { grid-template-columns: minmax(0, 1fr); }
	.topics > .card:first-child { position: static; }
	.topics > .card:first-child .rows { max-height: 40vh; }
}
</style>
