<script setup lang="ts">
// The brokers that bridge to this one, with their last reports.
import { computed, ref, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { count, moment, plain, span } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Badge, { type Tone } from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Segments from '../ui/Segments.vue'
import Table, { type Column } from '../ui/Table.vue'

type Site = Schemas['Site']
type State = Schemas['SiteState']

const s = t.sites
const size = 50
const tones: Record<State, Tone> = { ok: 'good', behind: 'warning', silent: 'critical', broken: 'critical' }
const states = Object.keys(tones) as State[]
const q = parameter('q', '')
const state = parameter<State | 'all'>('state', 'all', states)
const cursors = ref<string[]>([])
watch([q, state], () => (cursors.value = []), { flush: 'sync' })
const { data, error, refresh } = poll(
	(signal) => {
		const query = { q: q.value.slice(0, 256) || undefined, state: state.value === 'all' ? undefined : state.value, cursor: cursors.value.at(-1), limit: size }
		return unwrap(lacewing.GET('/sites', { params: { query }, signal }))
	},
	5,
	[q, state, () => cursors.value.at(-1)],
)
const choices = computed(() => ({ all: s.all, ...Object.fromEntries(states.map((x) => [x, data.value ? `${s.states[x]} ${count(data.value.totals[x])}` : s.states[x]])) }))
const none = computed(() => (!data.value?.report_topic ? s.not_set : q.value || state.value !== 'all' ? s.no_match : s.none(data.value.report_topic)))

const forget = ({ name }: Site) =>
	ask({
		title: s.forget_title(plain(name)),
		text: s.forget_means,
		action: s.forget,
		run: () => unwrap(lacewing.DELETE('/sites', { params: { query: { name } } })).then(refresh).then(() => s.forgotten(plain(name))),
	})

/** Marks a value of a silent site as out of date. */
const stated = (site: Site, text?: string) => (text === undefined ? '–' : site.state === 'silent' ? s.was(text) : text)
const queued = (messages: number, age?: number) => (messages && age !== undefined ? s.queued(count(messages), span(age)) : count(messages))
const connection = (site: Site) => (site.online ? s.online : site.online === false ? s.last_seen(moment(site.last_seen)) : s.unknown)

const columns: Column<Site>[] = [
	{ id: 'name', head: s.site, name: (x) => x.name, link: (x) => (x.node && x.client_id ? to('client', x.client_id) : undefined) },
	{ id: 'state', head: s.state, wraps: true },
	{ id: 'backlog', head: s.backlog, about: s.backlog_about, text: (x) => stated(x, x.report && queued(x.report.queue, x.report.queue_age)), from: 'm' },
	{ id: 'commands', head: s.commands, about: s.commands_about, text: (x) => (x.commands === undefined ? '–' : queued(x.commands, x.commands_age)), from: 'm' },
	{ id: 'version', head: s.version, name: (x) => x.report?.version || undefined, from: 'l' },
	{ id: 'alert', head: s.alert, name: (x) => x.report?.alert && stated(x, `${x.report.alert} (${x.report.alert_severity})`), from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.sites" :about="t.about.sites" :error="error">
		<Notice v-if="data?.report_topic && !data.retainer" tone="warning">{{ s.no_retainer }}</Notice>
		<Notice v-if="data?.totals.ignored" tone="warning">{{ s.ignored(count(data.totals.ignored)) }}</Notice>
		<Card flush>
			<template #head>
				<SearchBox v-model="q" :label="s.search" />
				<Segments v-model="state" :label="s.state" :choices="choices" />
			</template>
			<Table :label="t.menu.sites" :columns="columns" :rows="data?.items" :by="(x) => x.topic" :none="none" icon="site">
				<template #state="{ row }">
					<Badge :tone="tones[row.state]">{{ s.states[row.state] }}</Badge> {{ connection(row) }}
					<div class="quiet site-reported">{{ s.reported(span(row.report_age)) }}</div>
					<div v-if="row.report?.queue" class="phone">{{ s.backlog }}: {{ stated(row, queued(row.report.queue, row.report.queue_age)) }}</div>
					<div v-if="row.commands" class="phone">{{ s.commands }}: {{ queued(row.commands, row.commands_age) }}</div>
					<div v-if="row.report?.alert" class="phone">{{ s.alert }}: <Name :text="stated(row, row.report.alert)" whole /></div>
					<div v-if="row.report?.dropped || row.report?.dead_letters">{{ s.losses }}: {{ stated(row, `${count(row.report.dropped)} / ${count(row.report.dead_letters)}`) }}</div>
					<div v-if="row.error" lang="en">{{ row.error }}</div>
					<div v-if="row.report?.wrong_clock">{{ (row.report.clock_offset > 0 ? s.clock_ahead : s.clock_behind)(span(Math.abs(row.report.clock_offset))) }}</div>
				</template>
				<template v-if="can('operator')" #actions="{ row }"><button type="button" class="plain" @click="forget(row)">{{ s.forget }}</button></template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
	</Page>
</template>

<style>
@media (min-width: 640px) { .site-reported { min-width: 24ch; } }
</style>
