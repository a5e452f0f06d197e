<script setup lang="ts">
// Explains step by step whether a message would be delivered, and where it would be stopped. The test client follows below.
import { reactive, ref, shallowRef, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import Mqtt from '../parts/Mqtt.vue'
import Name from '../parts/Name.vue'
import { refine, route, to } from '../route'
import { t } from '../texts'

const w = t.why
const typed = reactive({ topic: '', publisher: '', receiver: '', username: '', qos: '0', retain: false })
const answer = shallowRef<Schemas['Explanation']>()
const error = ref('')
const busy = ref(false)

async function question() {
	busy.value = true
	error.value = ''
	try {
		const { topic, publisher, receiver, username, qos, retain } = typed
		const body = { topic, publisher: publisher || undefined, receiver: receiver || undefined, username: username || undefined, qos: Number(qos), retain, size: 0 }
		answer.value = await unwrap(lacewing.POST('/explain', { body }))
	} catch (fault) {
		answer.value = undefined
		error.value = (fault as Error).message
	}
	busy.value = false
}
const start = () => {
	refine({ topic: typed.topic, publisher: typed.publisher, receiver: typed.receiver })
	question()
}
// A link can fill in the form and run the query.
watch(
	() => ({ ...route.value.query }),
	({ topic = '', publisher = '', receiver = '' }) => {
		if (topic === typed.topic && publisher === typed.publisher && receiver === typed.receiver) return
		Object.assign(typed, { topic, publisher, receiver })
		if (topic && (publisher || receiver)) question()
	},
	{ immediate: true },
)
const sign = { passes: '✓', ends: '■', unsure: '▲', note: '·' }
const color = { passes: '', ends: 'critical', unsure: 'warning', note: 'quiet' }
const verdict = { yes: '', no: 'critical', later: 'warning', unsure: 'warning' }
</script>

<template>
	<h1 class="unseen">{{ t.menu.why }}</h1>
	<form class="bar client" @submit.prevent="start">
		<label>{{ t.topics.topic }} <input v-model="typed.topic" required spellcheck="false" autocapitalize="none" size="28" /></label>
		<label>{{ w.publisher }} <input v-model="typed.publisher" :placeholder="w.anybody" spellcheck="false" autocapitalize="none" size="16" /></label>
		<label>{{ w.receiver }} <input v-model="typed.receiver" :placeholder="w.anybody" spellcheck="false" autocapitalize="none" size="16" /></label>
		<label :title="w.username_about">{{ t.clients.username }} <input v-model="typed.username" spellcheck="false" autocapitalize="none" size="10" /></label>
		<select v-model="typed.qos" aria-label="QoS"><option v-for="n in 3" :key="n" :value="String(n - 1)">QoS {{ n - 1 }}</option></select>
		<label><input v-model="typed.retain" type="checkbox" /> {{ t.mqtt.retain }}</label>
		<button class="main" :disabled="busy || !typed.topic || !(typed.publisher || typed.receiver)">{{ w.ask }}</button>
	</form>
	<p v-if="error" class="warning" role="alert">▲ {{ error }}</p>
	<section v-if="answer" aria-live="polite">
		<h1 :class="verdict[answer.arrives]">{{ { yes: '✓', no: '■', later: '▲', unsure: '▲' }[answer.arrives] }} {{ typed.receiver ? w.arrives[answer.arrives] : w.reaches[answer.arrives](answer.receivers, count(answer.receivers)) }}</h1>
		<ol class="steps">
			<li v-for="(step, i) in answer.steps" :key="i">
				<span class="quiet">{{ w.stages[step.stage] }}</span>
				<span :class="color[step.outcome]">{{ sign[step.outcome] }}<span class="unseen">{{ w.outcomes[step.outcome] }}</span></span>
				<div>
					<a v-if="step.client_id" :href="to('client', step.client_id)"><Name :text="step.client_id" /></a>
					<span :class="{ critical: step.outcome === 'ends' }">{{ step.message }}</span>
					<span v-if="step.node" class="of quiet"><Name :text="step.node" /></span>
					<p v-if="step.rule"><span class="quiet">{{ w.rule }}</span> <Name :text="step.rule" whole /></p>
					<p v-if="step.advice">→ {{ step.advice }}</p>
				</div>
			</li>
		</ol>
	</section>
	<p v-else-if="!error" class="quiet">{{ busy ? t.common.loading : w.about }}</p>
	<section>
		<h2>{{ t.mqtt.title }}</h2>
		<Mqtt :key="route.query.topic" :topic="route.query.topic" />
	</section>
</template>

<style>
.steps { list-style: none; margin: 8px 0 0; padding: 0; display: grid; grid-template-columns: max-content max-content minmax(0, 1fr); gap: 0 12px; }
.steps li { grid-column: 1 / -1; display: grid; grid-template-columns: subgrid; padding: 4px 0; border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
.steps .of { margin-inline-start: 8px; }
.steps div > a { margin-inline-end: 6px; }
@media (max-width: 639px) {
	.steps { grid-template-columns: max-content minmax(0, 1fr); }
	.steps li > :first-child { grid-column: 1 / -1; }
}
</style>
