<script setup lang="ts" generic="Value extends string">
// A choice between a few values, shown side by side. With `tabs`, it chooses what the page shows.
defineProps<{ label: string; choices: Partial<Record<Value, string>>; tabs?: boolean }>()
const model = defineModel<Value>()
defineEmits<{ /** Unlike the model's event, this one also reports a click on the current choice. */ choose: [Value] }>()
</script>

<template>
	<span :class="tabs ? 'tabs' : 'segments'" role="group" :aria-label="label">
		<button v-for="(text, value) in choices" :key="value" type="button" :aria-pressed="model === value" @click="((model = value as Value), $emit('choose', value as Value))">{{ text }}</button>
	</span>
</template>
