<script setup lang="ts">
// Explains step by step whether a message would be delivered, and where it would be stopped.
import { computed, reactive, ref, shallowRef, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { useTask } from '../feedback'
import { count, withLocalTimes } from '../format'
import Name from '../ui/Name.vue'
import { refine, route, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const w = t.why
const defaults = { topic: '', publisher: '', receiver: '', username: '', qos: '0', retain: 'false', size: '1' }
const names = Object.keys(defaults) as (keyof typeof defaults)[]
const typed = reactive({ ...defaults })
const answer = shallowRef<Schemas['Explanation'] & { receiver: string }>()
const { busy, error, run } = useTask()
const incomplete = ref(false) // neither a publisher nor a subscriber was given
const sizeError = computed(() => (/^\s*\d+\s*$/.test(typed.size) ? '' : t.tenants.not_a_count))
watch(typed, () => ([answer.value, error.value] = [undefined, '']), { flush: 'sync' })

const question = () =>
	run(async () => {
		const { topic, publisher, receiver, username, qos, retain, size } = typed
		const body = { topic, publisher: publisher || undefined, receiver: receiver || undefined, username: username || undefined, qos: Number(qos), retain: retain === 'true', size: Number(size) }
		const asked = JSON.stringify(typed)
		answer.value = undefined
		const result = await unwrap(lacewing.POST('/explain', { body }))
		if (asked === JSON.stringify(typed)) answer.value = { ...result, receiver }
	})
function start() {
	incomplete.value = !typed.publisher && !typed.receiver
	if (incomplete.value || sizeError.value) return
	refine(Object.fromEntries(names.map((name) => [name, typed[name] === defaults[name] ? undefined : typed[name]])))
	question()
}
// A link can fill in the form and run the query.
watch(
	() => ({ ...route.value.query }),
	(query) => {
		if (names.every((name) => typed[name] === (query[name] ?? defaults[name]))) return
		for (const name of names) typed[name] = query[name] ?? defaults[name]
		if (typed.topic && (typed.publisher || typed.receiver) && !sizeError.value) question()
	},
	{ immediate: true },
)
const outcomes = { passes: 'good', ends: 'critical', unsure: 'warning', note: 'info' } as const
const verdicts = { yes: 'good', no: 'critical', later: 'warning', unsure: 'warning' } as const
</script>

<template>
	<Page :title="t.menu.explain" :about="t.about.explain">
		<Card>
			<form class="stack" @submit.prevent="start">
				<div class="fields">
					<Field v-model="typed.topic" :label="t.topics.topic" placeholder="plant/7/speed" mono required />
					<Field v-model="typed.publisher" :label="w.publisher" :placeholder="w.anybody" :error="incomplete ? w.incomplete : ''" mono />
					<Field v-model="typed.receiver" :label="w.receiver" :placeholder="w.anybody" mono />
					<Field v-model="typed.username" :label="w.username" :placeholder="t.common.optional" :title="w.username_about" mono />
					<Field v-model="typed.qos" label="QoS" :choices="['0', '1', '2']" />
					<Field v-model="typed.size" :label="w.size" type="integer" :error="sizeError" />
				</div>
				<div class="bar">
					<Field v-model="typed.retain" :label="t.mqtt.retain" type="flag" />
					<button class="primary end" :disabled="busy">{{ w.ask }}</button>
				</div>
			</form>
		</Card>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<Card v-else-if="answer" flush aria-live="polite">
			<template #head>
				<h2 :class="verdicts[answer.arrives]"><Icon :name="verdicts[answer.arrives]" /> {{ answer.receiver ? w.arrives[answer.arrives] : w.reaches[answer.arrives](answer.receivers, count(answer.receivers)) }}</h2>
			</template>
			<ol class="list steps">
				<li v-for="(step, i) in answer.steps" :key="i">
					<span><Icon :name="outcomes[step.outcome]" :class="step.outcome === 'note' ? 'quiet' : outcomes[step.outcome]" /><span class="unseen">{{ w.outcomes[step.outcome] }}</span> {{ w.stages[step.stage] }}</span>
					<div class="grow">
						<a v-if="step.client_id" :href="to('client', step.client_id)"><Name :text="step.client_id" /></a>
						<span :class="{ critical: step.outcome === 'ends' }">{{ withLocalTimes(step.message) }}</span>
						<p v-if="step.rule"><span class="quiet">{{ w.rule }}</span> <Name :text="step.rule" whole /></p>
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
.list.steps > li { align-items: start; }
.steps > li > :first-child { min-width: 180px; font-weight: 500; }
.steps > li > :first-child .icon, .steps .grow > a { margin-inline-end: 6px; }
</style>
