<script setup lang="ts">
// Explains step by step whether a message would be delivered, and where it would be stopped.
import { computed, reactive, shallowRef, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { useTask } from '../feedback'
import { pageOf, tones } from '../connectors/connectors'
import { count, plain, span, withLocalTimes } from '../format'
import Name from '../ui/Name.vue'
import { refine, route, to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type Connector = Schemas['ConnectorReceiver']
const w = t.why
const defaults = { topic: '', publisher: '', receiver: '', username: '', qos: '0', retain: 'false', size: '1' }
const names = Object.keys(defaults) as (keyof typeof defaults)[]
const typed = reactive({ ...defaults, payload: '', base64: 'false' }) // the payload stays out of the URL
const answer = shallowRef<Schemas['Explanation'] & { receiver: string }>()
const { busy, error, run } = useTask()
const sizeError = computed(() => (typed.payload || /^\s*\d+\s*$/.test(typed.size) ? '' : t.tenants.not_a_count))
watch(typed, () => ([answer.value, error.value] = [undefined, '']), { flush: 'sync' })

const question = () =>
	run(async () => {
		const { topic, publisher, receiver, username, qos, retain, size, payload, base64 } = typed
		const content = payload ? { payload, base64: base64 === 'true' } : { size: Number(size) }
		const body = { topic, publisher: publisher || undefined, receiver: receiver || undefined, username: username || undefined, qos: Number(qos), retain: retain === 'true', ...content }
		const asked = JSON.stringify(typed)
		answer.value = undefined
		const result = await unwrap(lacewing.POST('/explain', { body }))
		if (asked === JSON.stringify(typed)) answer.value = { ...result, receiver }
	})
function start() {
	if (sizeError.value) return
	refine(Object.fromEntries(names.map((name) => [name, typed[name] === defaults[name] ? undefined : typed[name]])))
	question()
}
// A link can fill in the form and run the query.
watch(
	() => ({ ...route.value.query }),
	(query) => {
		if (names.every((name) => typed[name] === (query[name] ?? defaults[name]))) return
		for (const name of names) typed[name] = query[name] ?? defaults[name]
		if (typed.topic && !sizeError.value) question()
	},
	{ immediate: true },
)
const outcomes = { passes: 'good', ends: 'critical', unsure: 'warning', note: 'info' } as const
const verdicts = { yes: 'good', no: 'critical', later: 'warning', unsure: 'warning' } as const

// Delivery is promised only if every step has been checked.
const verdict = computed(() => {
	const { arrives, receiver, receivers, connectors = [], unchecked } = answer.value!
	const isPartial = !receiver && connectors.some((c) => c.arrives === 'no')
	if (arrives === 'no') return { tone: verdicts.no, text: receiver ? w.arrives.no : w.reaches_nobody }
	if (arrives === 'unsure') return { tone: verdicts.unsure, text: w.arrives.unsure }
	const text = unchecked ? w.checked[arrives] : receiver || connectors.length || !receivers ? w.arrives[arrives] : w.reaches[arrives](receivers, count(receivers))
	return isPartial ? ({ tone: 'warning', text: `${text} ${w.misses_connector}` } as const) : ({ tone: unchecked && arrives === 'yes' ? 'info' : verdicts[arrives], text } as const)
})

const states: Record<string, string | undefined> = { ...t.streams.states, ...t.connectors.states, unknown: t.cluster.unknown }
const toneOf = ({ state }: Connector) => (state === 'recording' ? 'good' : (tones[state as keyof typeof tones] ?? 'warning'))
const linkOf = ({ kind, name }: Connector) => (kind === 'stream' ? to('stream', name) : pageOf({ kind, name }))
const columns: Column<Connector>[] = [
	{ id: 'name', head: w.connector, wraps: true },
	{ id: 'arrives', head: w.gets_it, text: (c) => w.gets[c.arrives] },
	{ id: 'state', head: w.state },
	{ id: 'queue', head: w.stages.queue, text: (c) => (c.kind === 'stream' ? '–' : count(c.queue)), numeric: true, from: 'm' },
	{ id: 'queue_age', head: w.queue_age, text: (c) => span(c.queue_age), numeric: true, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.explain" :about="t.about.explain">
		<Card>
			<form class="stack" @submit.prevent="start">
				<div class="fields">
					<Field v-model="typed.topic" :label="t.topics.topic" placeholder="plant/7/speed" mono required />
					<Field v-model="typed.publisher" :label="w.publisher" :placeholder="w.anybody" mono />
					<Field v-model="typed.receiver" :label="w.receiver" :placeholder="w.anybody" mono />
					<Field v-model="typed.username" :label="w.username" :placeholder="t.common.optional" :title="w.username_about" mono />
					<Field v-model="typed.qos" label="QoS" :choices="['0', '1', '2']" />
					<Field v-model="typed.size" :label="w.size" type="integer" :error="sizeError" :disabled="!!typed.payload" />
				</div>
				<Field v-model="typed.payload" :label="w.payload" :hint="w.payload_about" type="text" mono />
				<div class="bar">
					<Field v-model="typed.retain" :label="t.mqtt.retain" type="flag" />
					<Field v-model="typed.base64" :label="w.base64" type="flag" />
					<button class="primary end" :disabled="busy">{{ w.ask }}</button>
				</div>
			</form>
		</Card>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<Card v-else-if="answer" flush aria-live="polite">
			<template #head>
				<h2 :class="verdict.tone"><Icon :name="verdict.tone" /> {{ verdict.text }}</h2>
			</template>
			<p v-if="answer.unchecked" class="unchecked"><b>{{ w.unchecked }}</b> {{ plain(answer.unchecked.join('; ')) }}</p>
			<Table v-if="answer.connectors" :label="w.connectors" :columns="columns" :rows="answer.connectors" :by="(c) => `${c.kind}/${c.name}`">
				<template #name="{ row }"><span class="quiet">{{ row.kind === 'stream' ? w.stream : t.connectors.kinds[row.kind] }}</span> <a v-if="row.kind !== 'web_hook'" :href="linkOf(row)"><Name :text="row.name" /></a></template>
				<template #state="{ row }"><Badge :tone="toneOf(row)" :title="row.node">{{ states[row.state] ?? row.state }}</Badge></template>
			</Table>
			<ol class="list steps">
				<li v-for="(step, i) in answer.steps" :key="i">
					<span><Icon :name="outcomes[step.outcome]" :class="step.outcome === 'note' ? 'quiet' : outcomes[step.outcome]" /><span class="unseen">{{ w.outcomes[step.outcome] }}</span> {{ w.stages[step.stage] }}</span>
					<div class="grow">
						<a v-if="step.client_id" :href="to('client', step.client_id)"><Name :text="step.client_id" /></a>
						<span :class="{ critical: step.outcome === 'ends' }">{{ withLocalTimes(step.message) }}</span>
						<p v-if="step.rule"><span class="quiet">{{ w.rule }}</span> <Name :text="step.rule" whole /></p>
						<p v-if="step.condition"><span class="quiet">{{ w.condition }}</span> <code><Name :text="step.condition" whole /></code></p>
						<p v-for="(row, j) in step.rows" :key="j"><span class="quiet">{{ w.row }}</span> <code><Name :text="row" whole /></code></p>
						<p v-for="text in step.details" :key="text"><Name :text="text" whole /></p>
						<p v-if="step.advice" class="quiet"><Icon name="arrow" /> {{ step.advice }}</p>
					</div>
					<span class="quiet small m">{{ step.node }}</span>
				</li>
			</ol>
		</Card>
		<Card v-else flush><Empty icon="route" :text="busy ? t.common.loading : w.about" /></Card>
	</Page>
</template>

<style>
.unchecked { padding: 0 16px 12px; overflow-wrap: anywhere; }
.list.steps > li { align-items: start; }
.steps > li > :first-child { min-width: 180px; font-weight: 500; }
.steps > li > :first-child .icon, .steps .grow > a { margin-inline-end: 6px; }
</style>
