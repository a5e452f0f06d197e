<script setup lang="ts">
// A status. Each tone has its own icon, so that color is never the only signal. Nothing is called good while the node does not respond.
import { isUnreachable } from '../feedback'
import { t } from '../texts'
import Icon from './Icon.vue'

export type Tone = 'good' | 'warning' | 'critical' | 'info' | 'off'
defineProps<{ tone?: Tone }>()
</script>

<template>
	<span v-if="tone === 'good' && isUnreachable" class="badge off"><Icon name="off" />{{ t.cluster.unknown }}</span>
	<span v-else class="badge" :class="tone"><Icon v-if="tone" :name="tone" /><slot /></span>
</template>
