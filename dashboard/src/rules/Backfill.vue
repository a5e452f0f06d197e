<script setup lang="ts">
// Fills the sinks of a saved rule from recorded messages, and shows the progress.
import { computed } from 'vue'
import { lacewing, orNull, unwrap, type Schemas } from '../api'
import { ask, attempt } from '../feedback'
import { count, moment, plain, sentence, share, timeRange } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { boundsFields } from '../streams/period'
import { t } from '../texts'
import { intersect } from '../topics/filters'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Notice from '../ui/Notice.vue'

const { rule } = defineProps<{ rule: Schemas['Rule'] }>()
const b = t.backfill
const params = { path: { name: rule.name } }
const { data: job, error, refresh } = poll((signal) => unwrap(lacewing.GET('/rules/{name}/backfill', { params, signal })).catch(orNull), 2)

const streams = poll((signal) => unwrap(lacewing.GET('/streams', { signal })), 10)
const stream = computed(() => streams.data.value?.items.find(({ filters }) => rule.sources.every((source) => filters.some((filter) => intersect(filter, source) === source))))
const unrecorded = computed(() => !!streams.data.value && !stream.value)
const obstacle = computed(() => (unrecorded.value ? b.no_stream : !rule.actions.some(({ type }) => type === 'sink') ? b.no_sink : !rule.enabled ? b.disabled : ''))

/** The end is optional if the period begins before the rule's creation. The node then uses that time, which is more exact than the field. */
function periodFields() {
	const { since, until } = boundsFields({ since: stream.value?.oldest })
	const created = rule.created_at
	if (!created) return { since, until: { ...until, value: '' } }
	const hasRun = (from = '') => Date.parse(from) >= Date.parse(created) && b.has_run(moment(created))
	const check: typeof until.check = (end, all) => (end ? until.check!(end, all) : hasRun(all.since))
	const repeats = hasRun(since.value)
	return { since, until: { ...until, value: '', required: !!repeats, hint: repeats || b.until_about(moment(created)), check } }
}
const start = () =>
	ask({
		title: b.start_title(rule.name),
		text: b.start_means,
		action: b.start,
		fields: periodFields(),
		async run({ since, until }) {
			await unwrap(lacewing.POST('/rules/{name}/backfill', { params, body: { since: new Date(since).toISOString(), until: until ? new Date(until).toISOString() : undefined } }))
			await refresh()
		},
	})
async function forget() {
	await unwrap(lacewing.DELETE('/rules/{name}/backfill', { params }))
	await refresh()
}
async function resume() {
	const { since, until, offset } = job.value!
	await unwrap(lacewing.POST('/rules/{name}/backfill', { params, body: { since, until, offset } }))
	await refresh()
}
const cancel = () => ask({ title: b.stop_title, text: b.stop_means, action: b.stop, danger: true, run: forget })

/** The share of the period that has been processed. Only the part in which the stream has messages counts. */
const progress = computed(() => {
	const { since, until, reached } = job.value!
	const from = Math.max(Date.parse(since), Date.parse(stream.value?.oldest ?? since))
	const end = Math.min(Date.parse(until), Date.parse(stream.value?.newest ?? until))
	return reached && end > from ? Math.min(1, Math.max(0, (Date.parse(reached) - from) / (end - from))) : 0
})
const facts = computed((): Fact[] => {
	const { since, until, matched, rows, failed } = job.value!
	return [
		{ name: t.history.span, value: timeRange(since, until) },
		{ name: t.rules.matched, value: count(matched) },
		{ name: b.rows, value: count(rows) },
		{ name: t.rules.failed, value: count(failed), bad: failed > 0 },
	]
})
const tones = { running: 'info', done: 'good', failed: 'critical' } as const
</script>

<template>
	<Card :title="b.title" class="backfill">
		<template v-if="job" #head><Badge :tone="tones[job.state]">{{ b.states[job.state] }}</Badge></template>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<template v-if="job">
			<div v-if="job.state === 'running'" class="stack tight">
				<progress :value="progress" :aria-label="b.title"></progress>
				<span class="quiet small">{{ share(progress) }}{{ job.reached ? ' · ' + b.reached(moment(job.reached)) : '' }}</span>
			</div>
			<Notice v-if="job.paused" tone="warning">{{ b.paused }} {{ sentence(job.paused) }}</Notice>
			<Notice v-if="job.error" tone="critical">{{ sentence(job.error) }} {{ job.reached ? b.stopped_at(moment(job.reached)) : '' }}</Notice>
			<Facts :facts="facts" />
			<p v-if="job.last_failure" class="quiet small">{{ b.last_failure(plain(job.last_failure)) }}</p>
		</template>
		<p v-else class="quiet">{{ b.about }} {{ obstacle }}</p>
		<div class="buttons">
			<button v-if="job?.state === 'running'" type="button" class="danger" @click="cancel">{{ b.stop }}</button>
			<template v-else>
				<button v-if="job" type="button" @click="attempt(forget)">{{ b.dismiss }}</button>
				<button v-if="job?.state === 'failed'" type="button" :disabled="!!obstacle" :title="obstacle" @click="attempt(resume)">{{ b.resume }}</button>
				<a v-if="unrecorded" class="button" :href="to('streams')" target="_blank">{{ t.menu.streams }}</a>
				<button type="button" :disabled="!!obstacle" :title="obstacle" @click="start">{{ b.title }}</button>
			</template>
		</div>
	</Card>
</template>
