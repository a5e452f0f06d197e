<script setup lang="ts">
// A grid of labeled values, in as many columns as fit.
import Name from './Name.vue'

export interface Fact {
	name: string
	value?: string
	/** Untrusted text from a client, shown instead of `value`. */
	client?: string
	about?: string
	/** Highlights the value as a problem. */
	bad?: boolean
}
defineProps<{ facts: Fact[] }>()
</script>

<template>
	<dl class="facts">
		<div v-for="fact in facts" :key="fact.name" :title="fact.about">
			<dt>{{ fact.name }}</dt>
			<dd v-if="fact.value !== undefined" :class="{ critical: fact.bad }">{{ fact.bad ? '■ ' : '' }}{{ fact.value }}</dd>
			<dd v-else><Name :text="fact.client" /></dd>
		</div>
	</dl>
</template>
