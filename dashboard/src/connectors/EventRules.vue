<script setup lang="ts">
// The web hook's rules for one event: a switch, and one topic filter for each rule. The model has all settings of the web hook.
import { computed, ref, watch } from 'vue'
import { parseJson } from '../format'
import { can } from '../login'
import type { Values } from '../settings/entries'
import { t } from '../texts'
import { splitFilters } from '../topics/filters'
import Field from '../ui/Field.vue'

const { event } = defineProps<{ event: string }>()
const values = defineModel<Values>({ required: true })

const prefix = `web.hook.rule.${event}.`
const isRule = (key: string) => key.replace('.message.deliver.', '.message.delivered.').startsWith(prefix)
const rules = computed(() => Object.entries(values.value).flatMap(([key, text]) => (isRule(key) && text ? ((parseJson(text) ?? {}) as { action?: string; topic?: string }) : [])))
/** It is empty if any rule matches all topics. */
const filters = computed(() => (rules.value.every(({ topic }) => topic) ? rules.value.map(({ topic }) => topic!) : []))

const stored = filters.value
const typed = ref(stored.join('\n'))
watch(filters, (now) => {
	if (now.join('\n') !== splitFilters(typed.value, stored).join('\n')) typed.value = now.join('\n')
})

/** Replaces the rules with one for each topic filter. An undefined filter matches all topics. */
function setRules(topics: (string | undefined)[]) {
	const action = rules.value[0]?.action ?? `on_${event.replace('.', '_')}`
	const others = Object.entries(values.value).filter(([key]) => !isRule(key))
	values.value = Object.fromEntries([...others, ...topics.map((topic, i) => [prefix + (i + 1), JSON.stringify({ action, topic })])])
}
function readTyped() {
	const topics = splitFilters(typed.value, stored)
	setRules(topics.length ? topics : [undefined])
}
</script>

<template>
	<div class="stack tight">
		<Field type="flag" :label="event" :disabled="!can('admin')" :model-value="String(rules.length > 0)" @update:model-value="setRules($event === 'true' ? [undefined] : [])" />
		<textarea
			v-if="/^message|subscribe/.test(event) && rules.length"
			v-model="typed"
			class="mono"
			rows="2"
			autocapitalize="none"
			spellcheck="false"
			:disabled="!can('admin')"
			:aria-label="`${event}: ${t.queues.filter}`"
			:placeholder="t.connectors.all_topics"
			@input="readTyped"
		></textarea>
	</div>
</template>
