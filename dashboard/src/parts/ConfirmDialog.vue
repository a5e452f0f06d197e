<script setup lang="ts">
import { ref, watch } from 'vue'
import { question } from '../feedback'
import { t } from '../texts'

const dialog = ref<HTMLDialogElement>()
const value = ref('')
watch(question, (q) => {
	value.value = q?.field?.value ?? ''
	if (q) dialog.value?.showModal()
})
function close(answer?: string) {
	question.value?.answer(answer)
	question.value = undefined
	dialog.value?.close()
}
</script>

<template>
	<dialog ref="dialog" aria-labelledby="confirm-title" @close="question && close()">
		<form v-if="question" method="dialog" @submit.prevent="close(value)">
			<h2 id="confirm-title">{{ question.title }}</h2>
			<p v-if="question.text">{{ question.text }}</p>
			<label v-if="question.field"
				>{{ question.field.label }}
				<select v-if="question.field.options" v-model="value">
					<option v-for="o in question.field.options" :key="o.value" :value="o.value">{{ o.label }}</option>
				</select>
				<input v-else v-model="value" :type="question.field.secret ? 'password' : 'text'" :autocomplete="question.field.secret ? 'new-password' : 'off'" required />
			</label>
			<p class="buttons">
				<button type="button" @click="close()">{{ t.common.cancel }}</button>
				<button class="danger">{{ question.action }}</button>
			</p>
		</form>
	</dialog>
</template>
