<script setup lang="ts">
// Chooses the node that a page shows. With `all`, the empty value stands for every node. A single node needs no choice.
import { computed } from 'vue'
import { runningNodes } from '../cluster'
import { answerDiscard } from '../drafts'
import { t } from '../texts'

defineProps<{ all?: boolean }>()
const model = defineModel<string>({ required: true })
const names = computed(() => [...new Set([...runningNodes(), model.value])].filter(Boolean))
</script>

<template>
	<!-- The key restores the choice if the user keeps a draft. -->
	<select v-if="names.length > 1" :key="String(!answerDiscard)" v-model="model" :aria-label="t.clients.node">
		<option v-if="all" value="">{{ t.history.every_node }}</option>
		<option v-for="name in names" :key="name" :value="name">{{ name }}</option>
	</select>
</template>
