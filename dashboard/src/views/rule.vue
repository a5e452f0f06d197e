<script setup lang="ts">
// One rule with its counters and errors, or without a name in the address, the editor for a new one.
import { computed, ref, useTemplateRef, watchEffect } from 'vue'
import { ifMatch, lacewing, orNull, unwrap, type Schemas } from '../api'
import { cluster } from '../cluster'
import { pageOf, pollConnectors } from '../connectors/connectors'
import DeadLetters from '../connectors/DeadLetters.vue'
import { ask } from '../feedback'
import { count, moment, plain, rate, sentence } from '../format'
import { poll } from '../poll'
import { proceed, route, to } from '../route'
import RuleForm from '../rules/RuleForm.vue'
import RuleState from '../rules/RuleState.vue'
import { isFailing, sinksOf } from '../rules/sinks'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

const r = t.rules
const name = route.value.id
const params = { path: { name } }
const { data, error, refresh } = poll(async (signal) => (name ? unwrap(lacewing.GET('/rules/{name}', { params, signal })).catch(orNull) : null), 3)

const hasAlert = computed(() => cluster().alerts.data.value?.items.some((alert) => alert.name === `dead_letters.rule/${name}`))

const connectors = pollConnectors(3)
const sinks = computed(() => (data.value ? sinksOf(data.value, connectors.data.value) : []))

// The list stays once it has appeared, because a retry empties it only until the inputs have failed again.
const hasHadLetters = ref(false)
watchEffect(() => {
	if (data.value?.counters.dead_letters || (data.value !== undefined && hasAlert.value)) hasHadLetters.value = true
})

const letters = useTemplateRef('letters')
const missing = computed(() => (data.value?.missing_fields?.length ? r.missing_fields(plain(data.value.missing_fields.join(', '))) : undefined))

// Delete names the version in `data`, so it has to wait for a save that is under way.
const form = useTemplateRef('form')

function saved(now: Schemas['Rule']) {
	data.value = now
	refresh()
}

const remove = (seen: Schemas['Rule']) =>
	ask({
		title: t.access.delete_title(name),
		text: hasAlert.value || seen.counters.dead_letters ? `${r.delete_means} ${r.letters_stay}` : r.delete_means,
		action: t.common.delete,
		danger: true,
		async run() {
			await unwrap(lacewing.DELETE('/rules/{name}', { params: { ...params, header: ifMatch(seen) } }))
			proceed(to('rules'))
			return t.access.deleted(name)
		},
	})

const tiles = computed((): Fact[] => {
	const { matched, rows, failed, actions_failed, refused } = data.value!.counters
	return [
		{ name: r.rate, value: rate(data.value!.rate) },
		{ name: r.matched, value: count(matched) },
		{ name: r.rows, value: count(rows) },
		{ name: r.failed, value: count(failed + actions_failed), bad: failed + actions_failed > 0 },
		{ name: r.refused, value: count(refused), about: r.refused_about, bad: refused > 0 },
	]
})
const errors: Column<Schemas['RuleError']>[] = [
	{ id: 'at', head: t.events.at, text: (e) => moment(e.at) },
	{ id: 'error', head: t.connectors.error, text: (e) => plain(e.error), wraps: true },
	{ id: 'input', head: r.input, name: (e) => JSON.stringify({ topic: e.input.topic, payload: e.input.payload }), wraps: true, from: 'm' },
]
</script>

<template>
	<Page v-if="!name" :title="r.new" :about="t.about.rules" parent="rules"><RuleForm /></Page>
	<Page v-else :name="name" parent="rules" :error="error">
		<template #status><RuleState v-if="data" :rule="data" :sinks="sinks" /></template>
		<template #actions><button v-if="data?.source === 'api'" type="button" class="danger" :disabled="form?.busy" @click="remove(data)">{{ t.common.delete }}</button></template>
		<template v-if="data">
			<Notice v-if="data.problem" tone="critical">{{ sentence(data.problem) }}</Notice>
			<Notice v-for="warning in data.warnings" :key="warning" tone="warning">{{ sentence(warning) }}</Notice>
			<Notice v-if="missing" tone="warning">{{ missing }}</Notice>
			<Notice v-if="data.counters.dead_letters" tone="warning">
				{{ r.own_letters(count(data.counters.dead_letters)) }}
				<template #actions><button type="button" @click="letters?.$el.scrollIntoView()">{{ r.show_letters }}</button></template>
			</Notice>
			<template v-for="sink in sinks" :key="sink.name">
				<Notice v-if="isFailing(sink) || sink.state === 'stopped'" :tone="isFailing(sink) ? 'critical' : 'warning'">
					{{ isFailing(sink) ? r.sink_fails(sink.name, count(sink.queue)) : r.sink_stopped(sink.name, count(sink.queue)) }} {{ isFailing(sink) && sink.error ? sentence(plain(sink.error)) : '' }}
					<template #actions><a class="button" :href="pageOf(sink)">{{ r.open_sink }}</a></template>
				</Notice>
				<Notice v-if="sink.dead_letters" tone="warning">
					{{ r.sink_letters(sink.name, count(sink.dead_letters)) }}
					<template #actions><a class="button" :href="pageOf(sink, 'dead_letters')">{{ r.open_letters }}</a></template>
				</Notice>
			</template>
			<Facts :facts="tiles" tiles />
			<RuleForm ref="form" :rule="data" @saved="saved" />
			<Card v-if="data.errors?.length" :title="t.connectors.errors" flush>
				<Table :label="t.connectors.errors" :columns="errors" :rows="data.errors" :by="(e) => e.at + e.node" limited />
			</Card>
		</template>
		<Card v-else flush><Empty :text="data === null ? r.not_defined : t.common.loading" /></Card>
		<DeadLetters v-if="data?.dead_letters || hasHadLetters" ref="letters" kind="rule" :name="name" :caution="missing && `${missing} ${r.retry_lacks}`" titled />
	</Page>
</template>
