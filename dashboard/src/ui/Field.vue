<script setup lang="ts">
// A labeled input whose control fits the type of its value. Every value is a string, as in the configuration file.
import { computed, defineAsyncComponent, ref, useId, watch } from 'vue'
import { t } from '../texts'
import { normalize, units, type Measure } from '../units'
import Icon from './Icon.vue'

export interface FieldProps {
	label: string
	/** A configuration type, such as flag, secret or duration, or one of text (several lines), filters, sql, date, datetime-local and radio. */
	type?: string
	/** The allowed values, or their labels by value. */
	choices?: string[] | Record<string, string>
	/** For radio buttons, a description of each value. */
	details?: Record<string, string>
	hint?: string
	error?: string
	placeholder?: string
	required?: boolean
	disabled?: boolean
	mono?: boolean
	autocomplete?: string
	/** Puts the label and the hint beside the control. */
	beside?: boolean
}
const props = defineProps<FieldProps>()
const model = defineModel<string>({ default: '' })

const Editor = defineAsyncComponent(() => import('./Editor.vue'))
const id = useId()
const shared = computed(() => ({
	id,
	disabled: props.disabled,
	required: props.required,
	'aria-invalid': props.error ? true : undefined,
	'aria-describedby': [props.error && `${id}-error`, props.hint && `${id}-hint`].filter(Boolean).join(' ') || undefined,
}))
const typing = computed(() => ({ ...shared.value, placeholder: props.placeholder, autocomplete: props.autocomplete ?? 'off', autocapitalize: 'none', spellcheck: false, class: { mono: props.mono } }))
const options = computed(() => (Array.isArray(props.choices) ? props.choices.map((value) => [value, value] as const) : Object.entries(props.choices ?? {})))
const grouped = computed(() => props.type === 'radio' || (props.type === 'list' && options.value.length > 0))
const revealed = ref(false)
const hasLines = model.value.includes('\n') // an input element would remove the line breaks

// A duration or a size is edited as a number and a unit.
const measure = computed(() => (props.type === 'duration' || props.type === 'bytesize' ? (props.type as Measure) : undefined))
const amount = ref('')
const unit = ref(props.type === 'duration' ? 's' : 'MB')
const joined = () => amount.value.trim() + (/\d\.?\s*$/.test(amount.value) ? unit.value : '') // auto needs no unit, and 1MB has one
watch(
	model,
	(text) => {
		if (!measure.value || text === joined()) return
		const hasOneUnit = Object.hasOwn(units[measure.value], text.replace(/^[\d.]+/, ''))
		const [, number = text, name] = /^([\d.]+)([a-zA-Z]+)$/.exec(hasOneUnit ? text : normalize(measure.value, text)) ?? []
		amount.value = number
		if (name) unit.value = name
	},
	{ immediate: true },
)

const listed = computed(() => model.value.split(',').filter(Boolean))
const toggle = (value: string) => (model.value = (listed.value.includes(value) ? listed.value.filter((other) => other !== value) : [...listed.value, value]).join(','))
</script>

<template>
	<div class="field" :class="{ beside, switch: type === 'flag' }">
		<div class="label">
			<component :is="grouped || type === 'sql' ? 'span' : 'label'" :id="`${id}-label`" :for="grouped || type === 'sql' ? undefined : id">{{ label }}</component>
			<slot name="label" />
		</div>
		<div class="control">
			<input v-if="type === 'flag'" v-bind="shared" type="checkbox" role="switch" :checked="model === 'true'" @change="model = String(model !== 'true')" />
			<div v-else-if="type === 'radio'" class="radios" role="radiogroup" :aria-labelledby="`${id}-label`">
				<label v-for="[value, text] in options" :key="value">
					<input v-model="model" type="radio" :name="id" :value="value" :disabled="disabled" />
					<span><b>{{ text }}</b> <span class="quiet small">{{ details?.[value] }}</span></span>
				</label>
			</div>
			<div v-else-if="grouped" class="bar checks" role="group" :aria-labelledby="`${id}-label`">
				<label v-for="[value, text] in options" :key="value" class="pick"><input type="checkbox" :checked="listed.includes(value)" :disabled="disabled" @change="toggle(value)" />{{ text }}</label>
			</div>
			<select v-else-if="options.length" v-model="model" v-bind="shared">
				<option v-if="!options.some(([value]) => value === model)" :value="model">{{ model || t.common.not_set }}</option>
				<option v-for="[value, text] in options" :key="value" :value="value">{{ text }}</option>
			</select>
			<template v-else-if="measure">
				<input v-model="amount" v-bind="typing" inputmode="decimal" @input="model = joined()" />
				<select v-model="unit" class="unit" :disabled="disabled" :aria-label="t.common.unit_of(label)" @change="model = joined()">
					<option v-for="name in new Set([...Object.keys(units[measure]), unit])" :key="name" :value="name">{{ t.common.units[name] ?? name }}</option>
				</select>
			</template>
			<template v-else-if="type === 'secret'">
				<input v-model="model" v-bind="typing" :type="revealed ? 'text' : 'password'" :autocomplete="autocomplete ?? 'new-password'" />
				<button type="button" class="tool reveal" :aria-label="t.common.reveal" :aria-pressed="revealed" :disabled="disabled" @click="revealed = !revealed"><Icon :name="revealed ? 'hide' : 'show'" /></button>
			</template>
			<Editor v-else-if="type === 'sql'" v-model="model" language="sql" :label="label" :readonly="disabled" :example="placeholder" compact />
			<textarea v-else-if="type === 'filters'" v-model="model" v-bind="typing" rows="2"></textarea>
			<textarea v-else-if="type === 'text' || hasLines" v-model="model" v-bind="typing" rows="4"></textarea>
			<input v-else-if="type === 'datetime-local'" v-model="model" v-bind="shared" type="datetime-local" step="1" max="9999-01-01T00:00" />
			<input v-else v-model="model" v-bind="typing" :type="type === 'date' ? 'date' : 'text'" :inputmode="type === 'integer' ? 'numeric' : undefined" />
		</div>
		<div class="below">
			<p v-if="error" :id="`${id}-error`" class="critical small" role="alert"><Icon name="critical" /> {{ error }}</p>
			<slot />
		</div>
		<p v-if="hint" :id="`${id}-hint`" class="hint quiet small">{{ hint }}</p>
	</div>
</template>

<style>
.field { display: grid; grid-template-columns: minmax(0, 1fr); align-content: start; min-width: 0; overflow-wrap: anywhere; }
.field .label { display: flex; flex-wrap: wrap; gap: 0 8px; align-items: baseline; margin-bottom: 4px; }
.field .label > :first-child { font-weight: 500; }
.field .control { position: relative; display: flex; gap: 6px; align-items: start; }
.field .control > :not(button, .unit, [role='switch']) { flex: 1; width: 100%; min-width: 0; }
.field .control > input:has(+ .reveal) { padding-inline-end: 34px; }
.field .unit { flex: none; }
.field .reveal { position: absolute; inset: 1px 1px 1px auto; }
.field .hint, .field .below > * { margin-top: 4px; }
.field .below .icon { width: 14px; height: 14px; }
.field .checks { gap: 4px 16px; min-height: 30px; }
.field.switch:not(.beside) { grid-template: 'control label' '. hint' '. below' / max-content minmax(0, 1fr); gap: 0 10px; align-items: center; }
.field.switch:not(.beside) .label { margin: 0; }
.field.beside { grid-template: 'label control' max-content 'hint control' max-content 'hint below' 1fr / minmax(0, 1fr) minmax(0, 1fr); gap: 0 32px; padding: 12px 16px; border-top: 1px solid var(--line); }
.field.beside .label { margin: 0; }
.field.beside .hint { margin-top: 2px; }
.field:is(.beside, .switch) .label { grid-area: label; }
.field:is(.beside, .switch) .control { grid-area: control; }
.field:is(.beside, .switch) .below { grid-area: below; }
.field:is(.beside, .switch) .hint { grid-area: hint; }
.radios { display: grid; border: 1px solid var(--line); border-radius: 8px; overflow: hidden; }
.radios label { display: flex; gap: 10px; padding: 7px 12px; cursor: pointer; }
.radios label + label { border-top: 1px solid var(--line); }
.radios label:has(:checked) { background: var(--accent-back); }
.radios input[type='radio'] { margin-top: 3px; }
.radios label > span { display: grid; }
.radios b { font-weight: 500; }
@media (max-width: 899px) { .field.beside { grid-template: 'label' 'control' 'below' 'hint' / minmax(0, 1fr); gap: 4px; padding-inline: 12px; } }
</style>
