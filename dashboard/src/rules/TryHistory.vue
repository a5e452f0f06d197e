<script setup lang="ts">
// Runs an unsaved rule on the recorded messages of a period.
import { computed, ref, shallowRef, watch } from 'vue'
import { lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { useTask } from '../feedback'
import { count, timeRange } from '../format'
import { to } from '../route'
import { boundsOf } from '../streams/period'
import PeriodPicker from '../streams/PeriodPicker.vue'
import { t } from '../texts'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import TrialItems from './TrialItems.vue'

const props = defineProps<{ sql: string; dialect: number; actions: Schemas['RuleAction'][] }>()
const emit = defineEmits<{ /** The statement does not compile. */ invalid: [fault: Error] }>()
const r = t.rules
const limit = 100

const period = ref('1d')
const custom = computed(() => boundsOf(period.value))
const result = shallowRef<Schemas['RuleTrialResult']>()
const { busy, error, run } = useTask()

// A result belongs to the rule and the period with which it was requested.
let version = 0
watch([() => props.sql, () => props.dialect, () => props.actions, period], () => {
	version++
	result.value = undefined
	error.value = ''
})

const start = () =>
	run(async () => {
		const asked = version
		const { since = new Date(0).toISOString(), until } = boundsOf(period.value)
		result.value = undefined
		try {
			const answer = await unwrap(lacewing.POST('/rules/trial', { body: { ...props, since, until, limit } }))
			if (asked === version) result.value = answer
		} catch (fault) {
			if ((fault as ApiError).status !== 400) throw fault
			emit('invalid', fault as Error)
		}
	})
</script>

<template>
	<p class="quiet">{{ r.history_about(limit) }}</p>
	<div class="bar">
		<PeriodPicker v-model="period" />
		<span v-if="custom.until" class="quiet small">{{ timeRange(custom.since!, custom.until) }}</span>
		<button type="button" class="end" :disabled="busy" @click="start"><Icon name="play" />{{ r.try_history }}</button>
	</div>
	<Notice v-if="error" tone="critical">
		{{ error }}
		<template #actions><a class="button" :href="to('streams')" target="_blank">{{ t.menu.streams }}</a></template>
	</Notice>
	<template v-if="result">
		<Notice v-if="result.truncated" tone="warning">{{ r.search_truncated }}</Notice>
		<Notice v-if="result.items.length">{{ r.tried(count(result.items.length), count(result.items.filter(({ rows }) => rows.length).length)) }}</Notice>
		<Notice v-else-if="!result.truncated">{{ r.none_recorded }}</Notice>
		<TrialItems :label="r.modes.history" :items="result.items" />
	</template>
</template>
