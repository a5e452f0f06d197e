<script setup lang="ts">
// What a rule does with each row.
import { watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Icon from '../ui/Icon.vue'

type Action = Schemas['RuleAction']
defineProps<{ disabled?: boolean }>()
const actions = defineModel<Action[]>({ required: true })
const r = t.rules
const sinks = poll(async (signal) => (await unwrap(lacewing.GET('/sinks', { signal }))).items.map(({ name }) => name), 10)

const lacksSink = ({ type, sink }: Action) => type === 'sink' && !sink
/** Returns the sinks that no action has, apart from the given one. Two actions with one sink would write each row twice. */
const freeSinks = (own?: Action) => (sinks.data.value ?? []).filter((name) => name === own?.sink || !actions.value.some(({ sink }) => sink === name))
function canAdd(type: Action['type']) {
	if (type === 'sink') return !actions.value.some(lacksSink) && (freeSinks().length > 0 || !sinks.data.value?.length)
	return !actions.value.some((action) => action.type === type && !action.topic)
}
function add(type: Action['type'], click: MouseEvent) {
	if (click.detail > 1) return // the second half of a double click
	actions.value = [...actions.value, { type, sink: type === 'sink' ? freeSinks()[0] : undefined }]
}
const change = (i: number, field: 'sink' | 'topic' | 'qos' | 'retain' | 'payload', value: string) => (actions.value = actions.value.with(i, { ...actions.value[i]!, [field]: value || undefined }))
// The first sink may be created in another tab, after its action was added.
watch(sinks.data, () => {
	const [sink] = freeSinks()
	if (sink && actions.value.some(lacksSink)) actions.value = actions.value.map((action) => (lacksSink(action) ? { ...action, sink } : action))
})
</script>

<template>
	<Card :title="r.actions" flush>
		<template v-if="!disabled" #actions>
			<button v-for="type in ['sink', 'republish', 'log'] as const" :key="type" type="button" class="plain" :disabled="!canAdd(type)" @click="add(type, $event)"><Icon name="plus" />{{ r.types[type] }}</button>
		</template>
		<Empty v-if="!actions.length" :text="r.no_actions" />
		<ul v-else class="list rule-actions">
			<li v-for="(action, i) in actions" :key="i">
				<div class="grow stack tight">
					<h3>{{ r.types[action.type] }}</h3>
					<template v-if="action.type === 'sink'">
						<Field v-if="sinks.data.value?.length" :model-value="action.sink" :label="t.menu.sink" :choices="freeSinks(action)" :disabled="disabled" @update:model-value="change(i, 'sink', $event)" />
						<p v-else-if="!sinks.data.value" class="quiet">{{ sinks.error.value || t.common.loading }}</p>
						<p v-else class="quiet">{{ t.sinks.none }} <a :href="to('sink')" target="_blank">{{ t.sinks.new }}</a></p>
					</template>
					<template v-else-if="action.type === 'republish'">
						<div class="inline-form">
							<Field :model-value="action.topic" :label="r.target" placeholder="alerts/${clientid}" :disabled="disabled" mono required @update:model-value="change(i, 'topic', $event)" />
							<Field :model-value="action.qos" label="QoS" :choices="{ '': r.as_received, 0: '0', 1: '1', 2: '2' }" :disabled="disabled" @update:model-value="change(i, 'qos', $event)" />
							<Field :model-value="action.retain ?? 'false'" :label="t.mqtt.retain" :choices="{ false: t.common.no, true: t.common.yes, as_received: r.as_received }" :disabled="disabled" @update:model-value="change(i, 'retain', $event)" />
						</div>
						<Field :model-value="action.payload" :label="r.template" :placeholder="r.row_as_json" :disabled="disabled" mono @update:model-value="change(i, 'payload', $event)" />
					</template>
					<p v-else-if="action.type === 'log'" class="quiet">{{ r.log_about }}</p>
				</div>
				<button v-if="!disabled" type="button" class="tool" :aria-label="`${t.common.remove}: ${r.types[action.type]}`" @click="actions = actions.toSpliced(i, 1)"><Icon name="close" /></button>
			</li>
		</ul>
	</Card>
</template>

<style>
.list.rule-actions > li { align-items: start; padding-block: 12px; }
</style>
