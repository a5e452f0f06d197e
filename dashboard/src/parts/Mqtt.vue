<script setup lang="ts">
// An MQTT test client. It connects over WebSocket to the listener that served this page.
import { onUnmounted, reactive, ref, shallowRef } from 'vue'
import { clock, count, plain } from '../format'
import type { Client, Ended, Message, Version } from '../mqtt'
import { t } from '../texts'
import Name from './Name.vue'
import Payload from './Payload.vue'

const props = defineProps<{ topic?: string }>()
const m = t.mqtt

const own = reactive({ client: `console-${Math.random().toString(36).slice(2, 8)}`, username: '', password: '', version: '5' })
const wanted = reactive({ filter: props.topic || '#', qos: '0' })
const sent = reactive({ topic: props.topic ?? '', payload: '', qos: '0', retain: false })

const maxMessages = 200 // messages kept in the list
type Line = Message & { number: number; at: string; way: 'in' | 'out' }
const lines = shallowRef<Line[]>([])
const filters = ref<{ filter: string; qos: number }[]>([])
const state = ref<'off' | 'connecting' | 'on'>('off')
const status = ref({ text: '', bad: false })
let client: Client | undefined
let number = 0

/** Describes a failure by the broker's reason string or, without one, by its reason code. */
function reason({ code, message }: Ended): string {
	if (code === undefined) return message || m.closed
	const known = m.reasons[code as keyof typeof m.reasons]
	return [message || known, `0x${code.toString(16).padStart(2, '0')}`].filter(Boolean).join(' · ')
}
const setStatus = (text: string, bad = false) => (status.value = { text, bad })
async function run(work: () => Promise<string>) {
	try {
		setStatus(await work())
	} catch (fault) {
		setStatus(reason(fault as Ended), true)
	}
}

function keep(message: Message, way: Line['way']) {
	lines.value = [{ ...message, number: number++, at: new Date().toISOString(), way }, ...lines.value].slice(0, maxMessages)
}

async function connect() {
	state.value = 'connecting'
	setStatus('')
	const { Client } = await import('../mqtt')
	const url = new URL('mqtt', location.href)
	url.protocol = url.protocol.replace('http', 'ws')
	url.hash = url.search = ''
	const mine = new Client(
		url,
		{
			version: Number(own.version) as Version,
			client: own.client,
			username: own.username || undefined,
			password: own.password || undefined,
			on: {
				message: (message) => keep(message, 'in'),
				end(why) {
					if (client !== mine) return
					state.value = 'off'
					filters.value = []
					setStatus(why ? reason(why) : m.off, !!why)
				},
			},
		},
		() => {
			state.value = 'on'
			setStatus(m.connected)
		},
	)
	client = mine
}
const disconnect = () => client?.close()
onUnmounted(disconnect)

const subscribe = () =>
	run(async () => {
		const { filter } = wanted
		const qos = await client!.subscribe(filter, Number(wanted.qos))
		filters.value = [...filters.value.filter((other) => other.filter !== filter), { filter, qos }]
		return m.subscribed(plain(filter))
	})
const unsubscribe = (filter: string) =>
	run(async () => {
		await client!.unsubscribe(filter)
		filters.value = filters.value.filter((other) => other.filter !== filter)
		return ''
	})
const publish = () =>
	run(async () => {
		const message = { topic: sent.topic, payload: new TextEncoder().encode(sent.payload), qos: Number(sent.qos), retain: sent.retain }
		const sending = client!.publish(message)
		keep(message, 'out') // list it before the broker delivers it back
		const code = await sending
		return code === 0x10 ? m.no_subscribers : message.qos ? m.acknowledged : m.published
	})
const opened = ref<number>()
const short = (payload: Uint8Array) => new TextDecoder().decode(payload.subarray(0, 300))
</script>

<template>
	<form class="bar client" @submit.prevent="state === 'off' ? connect() : disconnect()">
		<label>{{ t.clients.client }} <input v-model="own.client" :disabled="state !== 'off'" spellcheck="false" autocapitalize="none" size="14" /></label>
		<label>{{ t.clients.username }} <input v-model="own.username" :disabled="state !== 'off'" autocomplete="off" spellcheck="false" autocapitalize="none" size="10" /></label>
		<label>{{ t.login.password }} <input v-model="own.password" :disabled="state !== 'off'" type="password" autocomplete="off" size="10" /></label>
		<select v-model="own.version" :disabled="state !== 'off'" :aria-label="t.client.protocol">
			<option value="5">MQTT 5</option>
			<option value="4">MQTT 3.1.1</option>
		</select>
		<button :class="{ main: state === 'off' }">{{ state === 'off' ? m.connect : m.disconnect }}</button>
		<span role="status" :class="{ critical: status.bad }">{{ status.bad ? '■ ' : '' }}{{ state === 'connecting' ? m.connecting : status.text }}</span>
	</form>
	<template v-if="state === 'on'">
		<form class="bar client" @submit.prevent="subscribe">
			<label>{{ t.queues.filter }} <input v-model="wanted.filter" required spellcheck="false" autocapitalize="none" size="28" /></label>
			<select v-model="wanted.qos" aria-label="QoS"><option value="0">QoS 0</option><option value="1">QoS 1</option></select>
			<button>{{ m.subscribe }}</button>
			<span v-for="f in filters" :key="f.filter" class="taken"
				><Name :text="f.filter" /> <span class="quiet">QoS {{ f.qos }}</span>
				<button type="button" class="plain" :aria-label="`${t.client.unsubscribe}: ${plain(f.filter)}`" :title="t.client.unsubscribe" @click="unsubscribe(f.filter)">×</button></span
			>
		</form>
		<form class="bar client" @submit.prevent="publish">
			<label>{{ t.topics.topic }} <input v-model="sent.topic" required spellcheck="false" autocapitalize="none" size="28" /></label>
			<label class="text">{{ t.client.payload }} <textarea v-model="sent.payload" rows="1" spellcheck="false"></textarea></label>
			<select v-model="sent.qos" aria-label="QoS"><option value="0">QoS 0</option><option value="1">QoS 1</option></select>
			<label><input v-model="sent.retain" type="checkbox" /> {{ m.retain }}</label>
			<button>{{ m.publish }}</button>
		</form>
	</template>
	<div v-if="lines.length" class="rows" tabindex="0" role="region" :aria-label="m.messages">
		<table>
			<thead>
				<tr>
					<th scope="col">{{ t.events.at }}</th>
					<th scope="col">{{ t.topics.topic }}</th>
					<th scope="col">{{ t.client.payload }}</th>
					<th scope="col" class="m">QoS</th>
					<th scope="col" class="numeric"><button type="button" class="plain" @click="lines = []">{{ m.clear(count(lines.length)) }}</button></th>
				</tr>
			</thead>
			<tbody>
				<template v-for="line in lines" :key="line.number">
					<tr>
						<td>{{ line.way === 'in' ? '←' : '→' }}<span class="unseen">{{ m[line.way] }}</span> {{ clock(line.at) }}</td>
						<td><Name :text="line.topic" /></td>
						<td><Name :text="short(line.payload)" /></td>
						<td class="m">{{ line.qos }}{{ line.retain ? ' · ' + m.retained : '' }}</td>
						<td class="numeric">
							<button type="button" class="plain" :aria-expanded="opened === line.number" @click="opened = opened === line.number ? undefined : line.number">{{ opened === line.number ? t.common.close : m.whole }}</button>
						</td>
					</tr>
					<tr v-if="opened === line.number">
						<td colspan="5" class="wraps"><Payload :raw="line.payload" /></td>
					</tr>
				</template>
			</tbody>
		</table>
	</div>
	<p v-else-if="state === 'on'" class="quiet">{{ m.none }}</p>
</template>

<style>
.client label { display: inline-flex; gap: 6px; align-items: center; color: var(--quiet); max-width: 100%; }
.client input:not([type='checkbox']), .client textarea { color: var(--ink); min-width: 0; }
.client .text { flex: 1 1 240px; }
.client textarea { flex: 1; height: 26px; font: 12px/20px var(--mono); resize: vertical; }
.taken { border: 1px solid var(--line); border-radius: 3px; padding: 1px 0 1px 6px; white-space: nowrap; max-width: 100%; overflow: hidden; }
.taken button { min-height: 0; }
@media (max-width: 639px) {
	.client label:not(:has([type='checkbox'])) { display: grid; grid-template-columns: 6.5em minmax(0, 1fr); flex: 0 0 100%; }
}
</style>
