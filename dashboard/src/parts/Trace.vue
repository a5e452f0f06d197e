<script setup lang="ts">
// The packets of a client as they pass. The node that the client is on has to be the one that answers.
import { onUnmounted, ref, shallowRef } from 'vue'
import { node } from '../api'
import { bytes, clock, count } from '../format'
import type { components } from '../gen/node'
import { t } from '../texts'
import Name from './Name.vue'
import Table, { type Column } from './Table.vue'

type Packet = components['schemas']['TracedPacket'] & { number: number }
const props = defineProps<{ client: string }>()

const most = 200 // packets that are kept
const packets = shallowRef<Packet[]>([])
const missed = ref(0)
const error = ref('')
const running = ref<AbortController>()
let number = 0

async function start() {
	const mine = (running.value = new AbortController())
	error.value = ''
	try {
		const { data, response } = await node.GET('/trace', { params: { query: { client_id: props.client } }, parseAs: 'stream', signal: mine.signal })
		if (!response.ok || !data) throw new Error(`HTTP ${response.status}`)
		const reader = (data as ReadableStream<Uint8Array<ArrayBuffer>>).pipeThrough(new TextDecoderStream()).getReader()
		for (let rest = '', part = await reader.read(); !part.done; part = await reader.read()) {
			const lines = (rest + part.value).split('\n')
			rest = lines.pop()!
			const fresh = lines.filter(Boolean).map((line) => ({ ...(JSON.parse(line) as Packet), number: number++ }))
			for (const packet of fresh) missed.value += packet.missed ?? 0
			packets.value = [...fresh.reverse(), ...packets.value].slice(0, most)
		}
	} catch (fault) {
		if (!mine.signal.aborted) error.value = (fault as Error).message
	}
	if (running.value === mine) running.value = undefined
}
function stop() {
	running.value?.abort()
	running.value = undefined
}
onUnmounted(stop)

const columns: Column<Packet>[] = [
	{ id: 'at', head: t.events.at, text: (p) => clock(p.at) },
	{ id: 'direction', head: t.trace.direction, text: (p) => t.trace[p.direction] },
	{ id: 'type', head: t.trace.type, text: (p) => p.type },
	{ id: 'topic', head: t.trace.topic },
	{ id: 'qos', head: 'QoS', text: (p) => (p.type === 'PUBLISH' ? count(p.qos ?? 0) : ''), figure: true, from: 'm' },
	{ id: 'packet_id', head: t.trace.packet_id, text: (p) => (p.packet_id ? String(p.packet_id) : ''), figure: true, from: 'm' },
	{ id: 'size', head: t.trace.size, text: (p) => (p.type === 'PUBLISH' ? bytes(p.size ?? 0) : ''), figure: true, from: 'm' },
	{ id: 'code', head: t.trace.code, text: (p) => (p.code ? `0x${p.code.toString(16)}` : ''), figure: true },
]
</script>

<template>
	<p class="bar">
		<button v-if="!running" type="button" @click="start">{{ t.trace.start }}</button>
		<button v-else type="button" @click="stop">{{ t.trace.stop }}</button>
		<span class="quiet" role="status">{{ running ? t.trace.running : t.trace.about }} {{ missed ? t.trace.missed(count(missed)) : '' }}</span>
		<span v-if="error" class="critical" role="alert">■ {{ error }}</span>
	</p>
	<Table v-if="packets.length" :label="t.trace.title" :columns="columns" :rows="packets" :by="(p) => String(p.number)">
		<template #topic="{ row }"><Name v-if="row.topic" :text="row.topic" /></template>
	</Table>
</template>
