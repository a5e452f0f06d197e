<script setup lang="ts">
// The result of a plugin's test. Nodes with the same result share a line.
import { computed } from 'vue'
import type { Schemas } from '../api'
import { t } from '../texts'
import Notice from '../ui/Notice.vue'

const { result } = defineProps<{ result: Schemas['PluginTestResult'] }>()

const tone = computed(() => (result.ok ? 'good' : result.items.every(({ outcome }) => outcome === 'passed' || outcome === 'inconclusive') ? 'warning' : 'critical'))
const lines = computed(() => {
	const byResult = new Map<string, Schemas['PluginCheck']>()
	for (const check of result.items) {
		const key = [check.subject, check.outcome, check.detail].join()
		byResult.set(key, { ...check, node: [byResult.get(key)?.node, check.node].filter(Boolean).join(', ') })
	}
	return byResult
})
</script>

<template>
	<Notice :tone="tone">
		{{ t.plugins.tested[tone] }}
		<p v-for="[key, { subject, outcome, detail, node }] in lines" :key="key" class="small">
			<code>{{ subject }}</code> · <b>{{ t.plugins.outcomes[outcome] }}</b>{{ detail && `: ${detail}` }} <span class="quiet">({{ node }})</span>
		</p>
	</Notice>
</template>
