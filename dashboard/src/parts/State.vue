<script setup lang="ts">
// The alert summary in the header of every page.
import { computed } from 'vue'
import { to } from '../route'
import { t } from '../texts'
import { watchAlerts } from '../alerts'

const { data, error } = watchAlerts()
const worst = computed(() => data.value?.items[0]?.severity)
const number = computed(() => data.value?.items.length ?? 0)
</script>

<template>
	<a class="state" :class="error ? 'critical' : worst" :href="to('now')">
		<template v-if="error">■ {{ t.now.no_answer }}</template>
		<template v-else-if="!data">Lacewing</template>
		<template v-else-if="worst === 'notice'">· {{ t.now.notices(number) }}</template>
		<template v-else-if="number">{{ worst === 'critical' ? '■' : '▲' }} {{ t.now.alerts(number) }}</template>
		<template v-else>✓ {{ t.now.healthy }}</template>
	</a>
</template>
