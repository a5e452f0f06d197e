<script setup lang="ts">
// The web hook's rules for one event: a switch, and one topic filter for each rule. The model has all settings of the web hook.
import { computed, ref, watch } from 'vue'
import { can } from '../login'
import type { Values } from '../settings/entries'
import { t } from '../texts'
import { mergeFilters, splitFilters } from '../topics/filters'
import Field from '../ui/Field.vue'
import { rulesOf, withRules } from './events'

const { event } = defineProps<{ event: string }>()
const values = defineModel<Values>({ required: true })

const rules = computed(() => rulesOf(values.value, event))
/** It is empty if any rule matches all topics. */
const filters = computed(() => (rules.value.every(({ topic }) => topic) ? rules.value.map(({ topic }) => topic!) : []))

const stored = filters.value
const typed = ref(stored.join('\n'))
const typedFilters = () => mergeFilters(splitFilters(typed.value, stored))
/** An event that is switched off keeps its filters, so that switching it on again does not post all topics. */
function showFilters() {
	if (rules.value.length) typed.value = filters.value.join('\n')
}
watch(filters, (now) => {
	if (now.join('\n') !== typedFilters().join('\n')) showFilters()
})

const setRules = (topics: (string | undefined)[]) => (values.value = withRules(values.value, event, topics))
function readTyped() {
	const topics = typedFilters()
	setRules(topics.length ? topics : [undefined])
}
</script>

<template>
	<div class="stack tight">
		<Field type="flag" :label="event" :disabled="!can('admin')" :model-value="String(rules.length > 0)" @update:model-value="$event === 'true' ? readTyped() : setRules([])" />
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
			@blur="showFilters"
		></textarea>
	</div>
</template>
