<script setup lang="ts">
// The dialog of `ask`. An error is shown beside the field that it concerns, or else above the buttons.
import { nextTick, reactive, ref, watch } from 'vue'
import { question, useTask } from '../feedback'
import { t } from '../texts'
import Dialog from '../ui/Dialog.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'

const q = question.value!
const fields = Object.entries(q.fields ?? {}).map(([name, { value = '', trims, check, blame, ...props }]) => ({ name, value, trims, check, blame, props }))
const isLong = fields.length > 7 // one column would not fit on a laptop's screen
const values = reactive(Object.fromEntries(fields.map(({ name, value }) => [name, value])))
const errors = ref<Record<string, string | undefined>>({})
const { busy, error, run } = useTask()
const warning = ref('')
watch(values, () => (warning.value = ''), { flush: 'sync' })
let wasTrimmed = false

function close(done: boolean) {
	if (question.value === q) question.value = undefined
	q.close(done)
}

async function submit() {
	for (const { name, value, trims } of fields) {
		const typed = values[name]!
		if (trims && typed !== value && typed !== typed.trim()) [values[name], wasTrimmed] = [typed.trim(), true]
	}
	// A browser reports an incomplete or impossible date as an empty value, which would mean "never".
	const isUnreadable = (name: string) => document.querySelector<HTMLInputElement>(`dialog [data-field="${name}"] input`)?.validity.badInput
	errors.value = Object.fromEntries(fields.map(({ name, check, props }) => [name, (isUnreadable(name) && t.common.invalid_date) || (props.required && !values[name] ? t.common.required : check?.(values[name]!, values)) || undefined]))
	if (!Object.values(errors.value).some(Boolean)) {
		await run(async () => {
			const found = await q.warn?.(values)
			if (found && found !== warning.value) return void (warning.value = found)
			const text = await q.run(values)
			close(true)
			return [text, wasTrimmed && t.common.trimmed].filter(Boolean).join(' ')
		})
		const blamed = fields.find(({ blame }) => error.value && blame?.test(error.value))
		if (blamed) [errors.value, error.value] = [{ [blamed.name]: error.value }, '']
	}
	await nextTick()
	document.querySelector<HTMLElement>('dialog [aria-invalid]')?.focus()
	if (error.value || warning.value) document.querySelector('dialog .notice')?.scrollIntoView({ block: 'nearest' })
}
</script>

<template>
	<Dialog :title="q.title" :wide="isLong" :class="{ columns: isLong }" :busy="busy" :edited="fields.some(({ name, value }) => values[name] !== value)" @close="close(false)" @submit="submit">
		<p v-if="q.text" class="quiet">{{ q.text }}</p>
		<Field v-for="{ name, props } in fields" :key="name" v-model="values[name]" v-bind="props" :data-field="name" :error="errors[name]" @update:model-value="errors[name] = undefined" />
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<Notice v-else-if="warning" tone="warning">
			<div class="stack tight"><p v-for="line in warning.split('\n')" :key="line">{{ line }}</p></div>
		</Notice>
		<template #buttons>
			<button type="button" :disabled="busy" @click="close(false)">{{ t.common.cancel }}</button>
			<button class="primary" :class="{ danger: q.danger || warning }" :disabled="busy">{{ warning ? (q.confirmation ?? t.common.anyway(q.action)) : q.action }}</button>
		</template>
	</Dialog>
</template>
