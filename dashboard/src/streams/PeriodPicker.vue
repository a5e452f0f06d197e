<script setup lang="ts">
// A choice of a recent period, or of any two times.
import { computed } from 'vue'
import { ask } from '../feedback'
import { t } from '../texts'
import Segments from '../ui/Segments.vue'
import { between, boundsFields, boundsOf } from './period'

const period = defineModel<string>({ required: true })
const chosen = computed(() => (boundsOf(period.value).until ? 'custom' : period.value))

function choose(choice: string) {
	if (choice !== 'custom') period.value = choice
	else ask({ title: t.history.span, action: t.streams.set_period, fields: boundsFields(boundsOf(period.value)), run: async ({ since, until }) => void (period.value = between(since, until)) })
}
</script>

<template>
	<Segments :model-value="chosen" :label="t.history.span" :choices="t.streams.periods" @choose="choose" />
</template>
