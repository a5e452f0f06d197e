<script setup lang="ts">
// Displays a payload as text, formatted JSON or a hex dump. The initial format is detected from the content.
import { computed, ref } from 'vue'
import { bytes } from '../format'
import { t } from '../texts'
import Name from './Name.vue'

const props = defineProps<{ raw: Uint8Array; /** The full payload size in bytes, if `raw` is truncated. */ size?: number }>()

const dumped = 4096 // bytes shown in the hex dump
const text = computed(() => {
	try {
		return new TextDecoder('utf-8', { fatal: true }).decode(props.raw)
	} catch {
		return undefined
	}
})
const json = computed(() => {
	if (!/^\s*[[{"]/.test(text.value ?? '')) return undefined
	try {
		return JSON.stringify(JSON.parse(text.value!), null, 2)
	} catch {
		return undefined
	}
})
function dump(raw: Uint8Array): string {
	const lines = []
	for (let at = 0; at < raw.length; at += 16) {
		const row = [...raw.subarray(at, at + 16)]
		const hex = row.map((b) => b.toString(16).padStart(2, '0')).join(' ')
		lines.push(`${at.toString(16).padStart(4, '0')}  ${hex.padEnd(47)}  ${row.map((b) => (b > 31 && b < 127 ? String.fromCharCode(b) : '.')).join('')}`)
	}
	return lines.join('\n')
}
const forms = computed(() => [text.value !== undefined && 'text', json.value !== undefined && 'json', 'hex'].filter((form): form is 'text' | 'json' | 'hex' => !!form))
const chosen = ref<'text' | 'json' | 'hex'>()
const form = computed(() => (chosen.value && forms.value.includes(chosen.value) ? chosen.value : json.value !== undefined ? 'json' : forms.value[0]!))
const shown = computed(() => (form.value === 'hex' ? dump(props.raw.subarray(0, dumped)) : form.value === 'json' ? json.value! : text.value!))
const cut = computed(() => (form.value === 'hex' ? Math.min(dumped, props.raw.length) : props.raw.length) < (props.size ?? props.raw.length))
</script>

<template>
	<div class="payload">
		<span class="forms" role="group" :aria-label="t.payload.form">
			<button v-for="f in forms" :key="f" type="button" :aria-pressed="form === f" @click="chosen = f">{{ t.payload[f] }}</button>
			<span class="quiet">{{ bytes(size ?? raw.length) }}{{ cut ? ' · ' + t.payload.cut : '' }}</span>
		</span>
		<pre v-if="form !== 'text'" tabindex="0">{{ shown }}</pre>
		<p v-else class="plain-text" tabindex="0"><Name :text="shown" whole /></p>
	</div>
</template>

<style>
.payload .forms { display: flex; gap: 4px; align-items: center; margin-bottom: 4px; }
.payload .forms .quiet { margin-inline-start: 8px; }
.payload pre, .payload .plain-text { margin: 0; padding: 8px; max-height: 50vh; overflow: auto; background: var(--raised); font: 12px/17px var(--mono); white-space: pre-wrap; overflow-wrap: anywhere; }
</style>
