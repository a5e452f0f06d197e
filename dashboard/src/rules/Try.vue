<script setup lang="ts">
// Runs an unsaved rule on a sample message, on live traffic or on recorded messages. Nothing is sent.
import { reactive, ref, shallowRef, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { useTask } from '../feedback'
import { count, rowText, sentence } from '../format'
import { poll } from '../poll'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Editor from '../ui/Editor.vue'
import Field from '../ui/Field.vue'
import Icon from '../ui/Icon.vue'
import Json from '../ui/Json.vue'
import Notice from '../ui/Notice.vue'
import Segments from '../ui/Segments.vue'
import TrialItems from './TrialItems.vue'
import TryHistory from './TryHistory.vue'

const props = defineProps<{ sql: string; dialect: number; actions: Schemas['RuleAction'][] }>()
const emit = defineEmits<{ /** The statement does not compile. */ invalid: [fault: Error] }>()
const r = t.rules
const mode = ref<'sample' | 'live' | 'history'>('sample')

const example = (/\bFROM\s+"([^"$][^"]*)"/i.exec(props.sql)?.[1] ?? '').replace(/[+#]/g, '1')
const input = reactive({ topic: example, clientid: 'sensor-1', payload: '{"temp": 23.5, "humidity": 48}' })
const form = ref<'text' | 'hex'>('text')
const result = shallowRef<Schemas['RuleTestResult']>()
const { busy, run } = useTask()
function test() {
	mode.value = 'sample'
	run(async () => {
		result.value = undefined
		const body = { sql: props.sql, dialect: props.dialect, input: { topic: input.topic || undefined, clientid: input.clientid, qos: 1, [form.value === 'hex' ? 'payload_hex' : 'payload']: input.payload } }
		await unwrap(lacewing.POST('/rules/test', { body })).then((answer) => (result.value = answer), (fault) => emit('invalid', fault))
	})
}
defineExpose({ test })
watch([() => props.sql, input, form], () => (result.value = undefined))

const running = ref(false)
const seen = shallowRef<Schemas['RuleTrialItem'][]>([])
const matched = ref(0)
watch([() => props.sql, mode], () => (running.value = false))
watch(running, (on) => on && ([seen.value, matched.value] = [[], 0]))
async function trial(signal: AbortSignal) {
	if (!running.value) return
	try {
		const answer = await unwrap(lacewing.POST('/rules/trial', { body: { sql: props.sql, dialect: props.dialect, actions: props.actions, seconds: 2, limit: 5 }, signal }))
		matched.value += answer.matched
		seen.value = [...answer.items.toReversed(), ...seen.value].slice(0, 20)
	} catch (fault) {
		if (signal.aborted) return
		running.value = false
		emit('invalid', fault as Error)
	}
}
poll(trial, 0.5, [running])
</script>

<template>
	<Card :title="r.try">
		<template #actions><Segments v-model="mode" :label="r.try" :choices="r.modes" /></template>
		<template v-if="mode === 'sample'">
			<div class="fields">
				<Field v-model="input.topic" :label="t.topics.topic" mono />
				<Field v-model="input.clientid" :label="t.clients.client" mono />
			</div>
			<div class="field">
				<div class="label"><span>{{ t.client.payload }}</span><Segments v-model="form" :label="t.payload.form" :choices="{ text: t.payload.text, hex: t.payload.hex }" /></div>
				<Editor v-model="input.payload" language="json" :label="t.client.payload" compact @submit="test" />
			</div>
			<div class="buttons"><button type="button" :disabled="busy" @click="test"><Icon name="play" />{{ r.run }}</button></div>
			<template v-if="result">
				<Notice v-if="result.error" tone="critical">{{ sentence(result.error) }}</Notice>
				<Notice v-else :tone="result.rows.length ? 'good' : 'info'">{{ result.rows.length ? r.yields(result.rows.length) : r.no_rows }}</Notice>
				<Notice v-for="warning in result.warnings" :key="warning" tone="warning">{{ sentence(warning) }}</Notice>
				<Json v-for="(row, i) in result.rows.slice(0, 20)" :key="i" :text="rowText(row)" />
			</template>
		</template>
		<TryHistory v-else-if="mode === 'history'" :sql="sql" :dialect="dialect" :actions="actions" @invalid="emit('invalid', $event)" />
		<template v-else>
			<div class="bar">
				<span class="quiet" role="status">{{ running || seen.length ? r.matched_so_far(count(matched)) : r.trial_about }}</span>
				<button type="button" class="end" @click="running = !running"><Icon :name="running ? 'pause' : 'play'" />{{ running ? r.stop_trial : r.start_trial }}</button>
			</div>
			<TrialItems :label="r.modes.live" :items="seen" />
		</template>
	</Card>
</template>
