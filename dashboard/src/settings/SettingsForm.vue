<script setup lang="ts">
// A form for a set of keys. The model holds only the keys that are set; the others show their defaults. Each line of an
// error that names a key is shown beside that key's field.
import { computed, nextTick, onMounted, useTemplateRef, watch } from 'vue'
import { ask } from '../feedback'
import { sentence } from '../format'
import { t } from '../texts'
import Field from '../ui/Field.vue'
import Icon from '../ui/Icon.vue'
import Key from '../ui/Key.vue'
import Notice from '../ui/Notice.vue'
import { normalize } from '../units'
import { commonPrefix, fill, isTemplate, labelOf, matches, type Entry, type Values } from './entries'

const props = defineProps<{
	entries: Entry[]
	/** The keys of the first section, in order. By default these are all keys that are not about TLS or tuning. */
	main?: string[]
	/** The key whose field is shown first. */
	focus?: string
	error?: string
	disabled?: boolean
	/** Saving is pending or impossible. */
	busy?: boolean
	action: string
	/** The label of the button that adds a key from a template. */
	addLabel?: string
}>()
const emit = defineEmits<{ submit: [] }>()
const values = defineModel<Values>({ required: true })
const form = useTemplateRef('form')

const prefix = computed(() => commonPrefix(props.entries.map(({ key }) => key)))
const templates = computed(() => props.entries.filter(isTemplate))
const rows = computed(() => {
	const fixed = props.entries.filter((entry) => !isTemplate(entry))
	const added = Object.keys(values.value).flatMap((key) => {
		const template = !fixed.some((entry) => entry.key === key) && templates.value.find((entry) => matches(entry, key))
		return template ? { ...template, key, added: true } : []
	})
	return [...fixed.map((entry) => ({ ...entry, added: false })), ...added]
})

function sectionOf({ key, added, section }: Entry & { added: boolean }): 'main' | 'tls' | 'advanced' {
	if (added || props.main?.includes(key)) return 'main'
	if (section) return section
	if (/(^|[._])(ssl|d?tls|alpn|ciphers|reuse_sessions|verify|server_name_indication|(ca)?certfile|keyfile)([._]|$)/.test(key)) return 'tls'
	return props.main || (props.entries.length > 10 && /pool|timeout|cache|retry|queue\.|dead_letters|max_|encoding|acceptors|content_type|answer/.test(key)) ? 'advanced' : 'main'
}
const sections = computed(() => {
	const place = ({ key }: Entry) => (props.main?.includes(key) ? props.main.indexOf(key) : Infinity)
	const sorted = props.main ? rows.value.toSorted((a, b) => Math.sign(place(a) - place(b)) || 0) : rows.value
	return (['main', 'tls', 'advanced'] as const).map((id) => ({ id, rows: sorted.filter((row) => sectionOf(row) === id) })).filter(({ rows }) => rows.length)
})

const faults = computed(() => {
	const byKey: Values = {}
	const general: string[] = []
	for (const line of props.error?.split('\n') ?? []) {
		// The key that is named first is the one at fault. It may have a prefix, as in bridge.NAME.address.
		const named = rows.value.map(({ key }) => ({ key, found: new RegExp(`(?:^|[ ."])${key.replace(/[^\w]/g, '\\$&')}(:? |")`, 'i').exec(line) })).filter(({ found }) => found)
		const first = named.sort((a, b) => a.found!.index - b.found!.index)[0]
		if (!first) general.push(line)
		else byKey[first.key] = sentence(first.found![1] === ': ' ? line.slice(first.found!.index + first.found![0].length) : line)
	}
	return { byKey, general: general.join('\n') }
})

/** Opens the section of a field's part, scrolls to that part, and focuses the field. */
async function reveal(find: () => Element | null | undefined) {
	await nextTick()
	const part = find()
	part?.closest('details')?.setAttribute('open', '')
	part?.closest('.field')?.querySelector<HTMLElement>('input, select, textarea')?.focus({ preventScroll: true })
	part?.scrollIntoView({ block: 'center' })
}
watch(
	() => props.error,
	() => reveal(() => form.value?.querySelector('.field [role=alert]')),
)
onMounted(() => reveal(() => [...(form.value?.querySelectorAll('.label code') ?? [])].find((key) => key.textContent === props.focus)))

function typeOf({ key, type }: Entry) {
	if (/^(forwards|subscriptions)$/.test(key)) return 'filters'
	if (type === 'string' && /(^sql|_query)$/.test(key)) return 'sql'
	return type === 'string' && /^(body|payload|value|line)$/.test(key) ? 'text' : type
}
const valueOf = (entry: Entry) => (entry.type === 'flag' ? normalize('flag', values.value[entry.key] ?? entry.default) : (values.value[entry.key] ?? entry.default))
const set = (key: string, value: string) => (values.value = { ...values.value, [key]: value })
const unset = (key: string) => (values.value = Object.fromEntries(Object.entries(values.value).filter(([other]) => other !== key)))

/** Adds a key from a template. If the only template is a numbered list, the key gets the next number. */
function add() {
	const template = templates.value[0]!
	if (templates.value.length > 1 || !template.key.endsWith('.$N')) return askForKey()
	const numbers = rows.value.filter(({ key }) => matches(template, key)).map(({ key }) => Number(key.split('.').at(-1)))
	set(fill(template, String(Math.max(0, ...numbers) + 1)), '')
}

const askForKey = () =>
	ask({
		title: t.settings.add,
		action: t.common.add,
		fields: {
			key: { label: t.settings.key, value: templates.value[0]!.key, choices: templates.value.map(({ key }) => key) },
			name: { label: t.common.name, hint: t.settings.placeholder, required: true, mono: true, check: (name) => !/^[\w-]+$/.test(name) && t.common.name_rule },
		},
		async run({ key, name }) {
			const concrete = fill(templates.value.find((entry) => entry.key === key)!, name)
			set(concrete, values.value[concrete] ?? '')
		},
	})
</script>

<template>
	<form ref="form" class="stack settings-form" novalidate @submit.prevent="emit('submit')">
		<template v-for="{ id, rows: fields } in sections" :key="id">
			<component :is="id === 'main' ? 'section' : 'details'" class="card">
				<summary v-if="id !== 'main'"><Icon name="collapsed" />{{ t.settings.sections[id] }} <span class="quiet">{{ fields.length }}</span></summary>
				<slot v-else name="first" />
				<Field
					v-for="row in fields"
					:key="row.key"
					:model-value="valueOf(row)"
					:label="labelOf(row.key.slice(prefix.length))"
					:type="typeOf(row)"
					:choices="row.choices"
					:hint="row.description"
					:error="faults.byKey[row.key]"
					:required="row.required"
					:placeholder="row.example"
					:disabled="disabled"
					:mono="row.type !== 'secret'"
					beside
					@update:model-value="set(row.key, $event)"
				>
					<template #label><code class="quiet"><Key :text="row.key" /></code></template>
					<p v-if="!disabled && (row.added || (row.key in values && !row.required && normalize(row.type, values[row.key]!) !== row.default))">
						<button type="button" class="plain small" @click="unset(row.key)">{{ row.added ? t.common.remove : t.settings.to_default }}</button>
					</p>
				</Field>
				<div v-if="id === 'main' && templates.length && !disabled" class="foot"><button type="button" class="plain" @click="add"><Icon name="plus" />{{ addLabel ?? t.settings.add }}</button></div>
			</component>
			<slot v-if="id === 'main'" />
		</template>
		<div v-if="!disabled" class="stack tight submit">
			<Notice v-if="faults.general" tone="critical">{{ faults.general }}</Notice>
			<slot name="result" />
			<div class="buttons"><slot name="buttons" /><button class="primary" :disabled="busy">{{ action }}</button></div>
		</div>
	</form>
</template>

<style>
.settings-form { max-width: 1240px; }
.settings-form .card > .field:first-child { border-top: 0; }
.settings-form .label code { font-size: 11px; }
.settings-form .below .plain { margin-inline-start: -7px; }
.settings-form summary { display: flex; gap: 8px; align-items: center; padding: 12px 16px; font-weight: 600; cursor: pointer; border-radius: 10px; }
.settings-form summary .quiet { font-weight: 400; }
.settings-form [open] > summary .icon { rotate: 90deg; }
.settings-form .submit { position: sticky; z-index: 1; bottom: 0; margin-block: -6px -10px; padding-block: 10px; background: var(--page); }
</style>
