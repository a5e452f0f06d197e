<script setup lang="ts">
// The whole cluster on one screen: alerts, traffic, nodes, topics and connectors. An unused broker shows the first steps.
import { computed, ref, watch } from 'vue'
import { lacewing, missing, unwrap } from '../api'
import { cluster } from '../cluster'
import { pollConnectors } from '../connectors/connectors'
import ConnectorTable from '../connectors/ConnectorTable.vue'
import { count, rate } from '../format'
import { marksOf, spans, timesOf, total, type Span } from '../history'
import Alerts from '../overview/Alerts.vue'
import { useChecklist } from '../overview/checklist'
import Checklist from '../overview/Checklist.vue'
import Connect from '../overview/Connect.vue'
import NodeTable from '../parts/NodeTable.vue'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Busiest from '../topics/Busiest.vue'
import Card from '../ui/Card.vue'
import Chart from '../ui/Chart.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Segments from '../ui/Segments.vue'

const o = t.overview
const { data: lastKnown, error } = cluster().alerts
const now = computed(() => (error.value ? undefined : lastKnown.value))
const draining = computed(() => cluster().nodes.data.value?.items.filter((n) => n.draining).map((n) => n.node) ?? [])
const checks = useChecklist(['resources', 'cluster', 'operations'])
const open = computed(() => checks.data.value?.filter((check) => check.status === 'failed') ?? [])
const ended = poll((signal) => unwrap(lacewing.GET('/troubles/past', { signal })), 15)
const connectors = pollConnectors(5)

const span = parameter<Span>('span', '5m', Object.keys(spans))
const figures = ['connections', 'messages_in', 'messages_out', 'queued', 'dropped']
const history = poll((signal) => unwrap(lacewing.GET('/history', { params: { query: { figures, last: spans[span.value], points: 180 } }, signal })), 5, [span])

// The first steps stay on the page once they are shown, so that the first message can be seen arriving.
const unused = ref<boolean>()
watch(
	[now, history.data, history.error],
	([now, past, failed]) => {
		if (now && (past || failed)) unused.value ??= !now.clients && !now.subscriptions && !past?.series.some(({ values }) => values.some(Boolean))
	},
	{ immediate: true },
)

const panels = computed(() => {
	const past = history.data.value
	const line = (figure: string, label: string, color: number) => ({ label, color, values: past ? total(past, figure) : [] })
	// The newest steps may be unwritten. An older value is from before a gap, and says nothing about the present.
	const latest = ({ values }: { values: (number | null)[] }) => (history.error.value ? undefined : (values.slice(-3).findLast((value) => value !== null) ?? undefined))
	const [queued, dropped] = [line('queued', o.queued, 2), line('dropped', o.dropped, 3)]
	return [
		{ title: o.connections, href: to('clients'), format: count, counts: true, lines: [line('connections', o.connections, 5)], values: [{ text: count(now.value?.clients), unit: o.subscriptions(count(now.value?.subscriptions)) }] },
		{
			title: o.messages,
			href: to('topics'),
			format: rate,
			lines: [line('messages_in', o.in, 0), line('messages_out', o.out, 1)],
			values: [{ text: rate(now.value?.messages_in), unit: o.in, color: 0 }, { text: rate(now.value?.messages_out), unit: o.out, color: 1 }],
		},
		{ title: o.queued, href: to('queues'), format: count, counts: true, lines: [queued], values: [{ text: count(latest(queued)), unit: '' }] },
		{ title: o.dropped, about: o.dropped_about, href: to('events', '', { kind: 'dropped' }), format: rate, lines: [dropped], values: [{ text: rate(latest(dropped)), unit: o.per_second }] },
	].map((panel) => ({ ...panel, values: panel.values as { text: string; unit: string; color?: number }[], times: past ? timesOf(past) : [], marks: past ? marksOf(past) : [] }))
})
</script>

<template>
	<Page :title="t.menu.overview" :error="error">
		<template #actions>
			<a v-if="!unused" class="button tool m" :href="to('start')"><Icon name="rocket" />{{ t.menu.start }}</a>
			<Segments v-model="span" :label="t.history.span" :choices="t.history.spans" />
		</template>
		<Alerts v-if="now?.items.length" :alerts="now.items" />
		<div v-if="unused" class="halves even">
			<Connect />
			<Checklist :title="t.start.checklist" :checks="checks.data.value" :error="checks.error.value" brief @refresh="checks.refresh" />
		</div>
		<Notice v-else-if="open.length && unused === false" tone="warning">
			<b>{{ t.start.unsafe }}</b> {{ t.start.failures(open.length) }}
			<template #actions><a class="button plain" :href="to('start')">{{ t.start.review }}</a></template>
		</Notice>
		<Notice v-if="history.error.value && !error" tone="warning">{{ history.error.value }}</Notice>
		<Notice v-if="draining.length && !error" tone="warning">
			{{ t.cluster.drained_notice(draining.join(', ')) }}
			<template #actions><a class="button plain" :href="to('nodes')">{{ t.menu.nodes }}</a></template>
		</Notice>
		<Notice v-if="missing">{{ t.history.missing(missing) }}</Notice>
		<div class="panels">
			<section v-for="panel in panels" :key="panel.title" class="card">
				<h2 :title="panel.about"><a :href="panel.href">{{ panel.title }}</a></h2>
				<p>
					<span v-for="value in panel.values" :key="value.unit">
						<b>{{ value.text }}</b> <i v-if="value.color !== undefined" :style="{ background: `var(--series-${value.color})` }"></i>{{ value.unit }}
					</span>
				</p>
				<Chart :label="panel.title" :times="panel.times" :lines="panel.lines" :marks="panel.marks" :format="panel.format" :counts="panel.counts" :height="136" bare />
			</section>
		</div>
		<Card :title="t.menu.nodes" flush>
			<template #actions><a class="button plain" :href="to('nodes')">{{ o.details }}</a></template>
			<NodeTable />
		</Card>
		<Alerts v-if="ended.data.value?.items.length" :alerts="ended.data.value.items" :title="t.now.past" />
		<div class="halves even">
			<Busiest :limit="5" brief />
			<Card :title="o.connectors" flush>
				<template #actions><a class="button plain" :href="to('connectors')">{{ o.details }}</a></template>
				<ConnectorTable :rows="connectors.data.value" :label="o.connectors" :none="connectors.error.value || o.no_connectors" brief />
			</Card>
		</div>
	</Page>
</template>

<style>
.panels { display: grid; grid-template-columns: repeat(4, minmax(0, 1fr)); gap: var(--gap); }
.panels > section { padding: 12px 8px 8px; }
.panels h2, .panels section > p { padding-inline: 8px; }
.panels h2 { font-size: 13px; font-weight: 500; }
.panels h2 a { color: var(--quiet); }
.panels section > p { display: flex; flex-wrap: wrap; gap: 0 14px; font-size: 12px; color: var(--quiet); }
.panels section > p b { margin-inline-end: 3px; font-size: 24px; line-height: 32px; letter-spacing: -0.02em; color: var(--ink); font-variant-numeric: tabular-nums; }
.panels section > p i { display: inline-block; width: 7px; height: 7px; margin-inline-end: 4px; border-radius: 2px; }
@media (max-width: 1249px) { .panels { grid-template-columns: repeat(2, minmax(0, 1fr)); } }
@media (max-width: 559px) { .panels { grid-template-columns: minmax(0, 1fr); } }
</style>
