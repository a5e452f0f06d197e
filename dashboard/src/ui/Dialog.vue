<script setup lang="ts">
// A modal dialog that is open while it is mounted.
import { onBeforeUnmount, onMounted, useId, useTemplateRef, watch } from 'vue'
import { confirmDiscard, useDraft } from '../drafts'
import { suspended } from '../login'

const props = defineProps<{ title: string; wide?: boolean; /** Ignores Escape while an action is running. */ busy?: boolean; /** Has unsaved changes. */ edited?: boolean }>()
const emit = defineEmits<{ close: []; submit: [] }>()
const dialog = useTemplateRef('dialog')
const id = useId()

onMounted(() => dialog.value!.showModal())
onBeforeUnmount(() => dialog.value!.close()) // returns the focus to the button that opened it
watch(suspended, (now) => (now ? dialog.value!.close() : dialog.value!.showModal()), { flush: 'post' }) // it would block the login page
useDraft(() => props.edited, [])

async function cancel(event: Event) {
	if (props.busy || props.edited) event.preventDefault()
	if (!props.busy && props.edited && (await confirmDiscard())) emit('close')
}
</script>

<template>
	<dialog ref="dialog" :class="{ wide }" :aria-labelledby="id" @keydown.esc="cancel" @cancel.self="cancel" @close="suspended || emit('close')">
		<form class="stack" novalidate @submit.prevent="emit('submit')">
			<h2 :id="id">{{ title }}</h2>
			<slot />
			<div class="buttons"><slot name="buttons" /></div>
		</form>
	</dialog>
</template>
