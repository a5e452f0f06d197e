<script setup lang="ts">
// Paging through a list by cursor. The model holds one cursor for each page after the first.
import { watch } from 'vue'
import { count } from '../format'
import { t } from '../texts'

const props = defineProps<{ size: number; page?: { items: unknown[]; total?: number; next?: string }; disabled?: boolean }>()
const cursors = defineModel<string[]>({ required: true })

// The last rows may have been deleted.
watch(
	() => props.page,
	(page) => page?.total !== undefined && !page.items.length && !page.next && cursors.value.length && (cursors.value = cursors.value.slice(0, -1)),
)
</script>

<template>
	<div v-if="page && (page.next || cursors.length)" class="foot bar">
		<span v-if="page.total !== undefined" class="quiet">{{ t.common.rows(count(cursors.length * size + 1), count(cursors.length * size + page.items.length), count(page.total)) }}</span>
		<button type="button" class="end" :disabled="disabled || !cursors.length" @click="cursors = cursors.slice(0, -1)">{{ t.common.back }}</button>
		<button type="button" :disabled="disabled || !page.next" @click="cursors = [...cursors, page.next!]">{{ t.common.next }}</button>
	</div>
</template>
