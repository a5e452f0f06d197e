<script setup lang="ts">
// What a rule made of each input of a trial.
import type { Schemas } from '../api'
import { clock, plain, rowText } from '../format'
import { t } from '../texts'
import Icon from '../ui/Icon.vue'
import Json from '../ui/Json.vue'
import Name from '../ui/Name.vue'

defineProps<{ label: string; items: Schemas['RuleTrialItem'][] }>()
</script>

<template>
	<ul v-if="items.length" class="stack trial" tabindex="0" :aria-label="label">
		<li v-for="(item, i) in items" :key="i" class="stack tight">
			<p><span class="quiet small">{{ clock(item.at) }}</span> <Name :text="String(item.input.topic ?? item.input.event ?? '')" whole /></p>
			<p v-if="item.error" class="critical">{{ plain(item.error) }}</p>
			<p v-else-if="!item.rows.length" class="quiet">{{ t.rules.no_rows }}</p>
			<p v-for="warning in item.warnings" :key="warning" class="warning">{{ plain(warning) }}</p>
			<Json v-for="(row, k) in item.rows" :key="k" :text="rowText(row)" />
			<p v-for="(request, k) in item.requests" :key="k" class="quiet"><Icon name="arrow" /> {{ request.action }}: <Name :text="request.text" whole lines /></p>
		</li>
	</ul>
</template>

<style>
.trial { max-height: 480px; overflow-y: auto; }
</style>
