<script setup lang="ts">
import type { Schemas } from '../api'
import type { Connector } from '../connectors/connectors'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import { isFailing, needsAttention } from './sinks'

defineProps<{ rule: Schemas['Rule']; /** The sinks that the rule writes to. */ sinks: Connector[] }>()
</script>

<template>
	<Badge v-if="rule.problem" tone="critical" :title="rule.problem">{{ t.plugins.unhealthy }}</Badge>
	<Badge v-else-if="rule.enabled && sinks.some(isFailing)" tone="critical">{{ t.rules.sink_failing }}</Badge>
	<Badge v-else-if="rule.enabled && (rule.warnings?.length || rule.missing_fields?.length || rule.counters.dead_letters || sinks.some(needsAttention))" tone="warning">{{ t.rules.with_warnings }}</Badge>
	<Badge v-else :tone="rule.enabled ? 'good' : 'off'">{{ rule.enabled ? t.access.on : t.access.off }}</Badge>
</template>
