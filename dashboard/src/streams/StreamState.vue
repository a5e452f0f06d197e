<script setup lang="ts">
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import type { Stream } from './streams'

defineProps<{ stream: Stream }>()
const tones = { recording: 'good', stopped: 'off', pending: 'warning', unavailable: 'critical' } as const
</script>

<template>
	<Badge :tone="stream.problem && stream.state !== 'unavailable' ? 'warning' : tones[stream.state]" :title="stream.problem">{{ t.streams.states[stream.state] }}</Badge>
</template>
