<script setup lang="ts">
// Names with their values, in as many columns as there is room for.
import Name from './Name.vue'

export interface Fact {
	name: string
	value?: string
	/** Instead of a value: a text that comes from a client. */
	client?: string
	about?: string
	/** The value is what is wrong. */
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
