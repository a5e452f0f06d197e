<script setup lang="ts">
// Displays a payload as formatted JSON, text, a hex dump, or as the node has decoded it. The initial format is detected from the content.
import { computed, ref } from 'vue'
import type { Schemas } from '../api'
import { bytes, parseJson, plain, sentence, utf8 } from '../format'
import { t } from '../texts'
import Json from './Json.vue'
import Name from './Name.vue'
import Notice from './Notice.vue'
import Segments from './Segments.vue'

type Form = 'decoded' | 'json' | 'text' | 'hex'
const props = defineProps<{ raw: Uint8Array; /** The full payload size in bytes, if `raw` is truncated. */ size?: number; decoded?: Schemas['DecodedPayload'] }>()

const dumped = 4096 // bytes shown in the hex dump
const text = computed(() => utf8(props.raw))
function dump(raw: Uint8Array): string {
	const lines = []
	for (let at = 0; at < raw.length; at += 16) {
		const row = [...raw.subarray(at, at + 16)]
		const hex = row.map((b) => b.toString(16).padStart(2, '0')).join(' ')
		lines.push(`${at.toString(16).padStart(4, '0')}  ${hex.padEnd(47)}  ${row.map((b) => (b > 31 && b < 127 ? String.fromCharCode(b) : '.')).join('')}`)
	}
	return lines.join('\n')
}
const formatNames: Record<string, string> = { sparkplug: 'Sparkplug B', protobuf: 'Protobuf', cbor: 'CBOR', msgpack: 'MessagePack' }
const forms = computed(
	(): Partial<Record<Form, string>> => ({
		...(props.decoded && { decoded: t.payload.decoded }),
		...(parseJson(text.value) !== undefined && { json: t.payload.json }),
		...(text.value !== undefined && { text: t.payload.text }),
		hex: t.payload.hex,
	}),
)
const chosen = ref<Form>()
const form = computed({ get: () => (chosen.value && chosen.value in forms.value ? chosen.value : (Object.keys(forms.value)[0] as Form)), set: (value) => (chosen.value = value) })
const cut = computed(() => (form.value === 'hex' ? Math.min(dumped, props.raw.length) : props.raw.length) < (props.size ?? props.raw.length))
</script>

<template>
	<div class="stack tight">
		<div class="bar">
			<Segments v-model="form" :label="t.payload.form" :choices="forms" />
			<span class="quiet small">{{ decoded ? (formatNames[decoded.format] ?? decoded.format) + ' · ' : '' }}{{ bytes(size ?? raw.length) }}{{ cut ? ' · ' + t.payload.cut : '' }}</span>
			<slot />
		</div>
		<Notice v-if="form === 'decoded' && decoded?.warning" tone="warning">{{ plain(sentence(decoded.warning)) }}</Notice>
		<Json v-if="form === 'decoded' && decoded?.json" :text="decoded.json" />
		<p v-else-if="form === 'decoded'" class="critical">{{ plain(sentence(decoded?.error ?? '')) }}</p>
		<Json v-else-if="form === 'json'" :text="text!" />
		<pre v-else-if="form === 'hex'" class="code-block" tabindex="0">{{ dump(raw.subarray(0, dumped)) }}</pre>
		<p v-else class="code-block" tabindex="0"><Name :text="text" whole lines /></p>
	</div>
</template>
