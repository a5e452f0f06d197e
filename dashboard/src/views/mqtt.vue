<script setup lang="ts">
// An MQTT test client. It connects over WebSocket to the listener that served this page, which needs the role operator. Without a
// connection, a user whose role allows it publishes through the REST API.
import { onUnmounted, reactive, ref, shallowRef } from 'vue'
import { lacewing, unwrap } from '../api'
import { plain, sentence } from '../format'
import { can, token } from '../login'
import { Client, type Ended, type Message, type Version } from '../mqtt'
import { route } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import MessageList, { type Line } from '../topics/MessageList.vue'

const topic = route.value.query.topic
const m = t.mqtt

const own = reactive({ client: `console-${Math.random().toString(36).slice(2, 8)}`, username: '', password: '', version: '5' })
const wanted = reactive({ filter: topic || 'hello/#', qos: '0' })
const sent = reactive({ topic: topic ?? 'hello/world', payload: '{"temp": 21.5}', qos: '0', retain: 'false' })
const properties = reactive({ content_type: '', response_topic: '', correlation_data: '' })

const maxMessages = 200 // messages kept in the list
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

function keep(message: Message, way: 'in' | 'out') {
	lines.value = [{ ...message, raw: message.payload, number: number++, at: new Date().toISOString(), way }, ...lines.value].slice(0, maxMessages)
}

function connect() {
	state.value = 'connecting'
	setStatus('')
	const url = new URL('mqtt', location.href)
	url.protocol = url.protocol.replace('http', 'ws')
	url.hash = url.search = ''
	const mine = new Client(
		url,
		{
			version: Number(own.version) as Version,
			token: token.value,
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
/** Throws if the access rules, a limit or a plugin drop a message. Only MQTT 5 with QoS 1 tells the client itself. */
async function checkAccepted({ topic, qos, retain, payload }: Message) {
	const { steps } = await unwrap(lacewing.POST('/explain', { body: { topic, qos, retain, size: payload.length, publisher: own.client } })).catch(() => ({ steps: [] }))
	const isConnected = steps[0]?.outcome === 'passes' // otherwise the broker knows this client by another ID
	const denial = steps.find(({ stage, outcome }) => ['limits', 'publish_rules', 'rewrite'].includes(stage) && outcome === 'ends')
	if (isConnected && denial) throw new Error(denial.stage === 'publish_rules' ? m.denied_by(plain(denial.rule ?? '')) : sentence(plain(denial.message)))
}
const publish = () =>
	run(async () => {
		const message = { topic: sent.topic, payload: new TextEncoder().encode(sent.payload), qos: Number(sent.qos), retain: sent.retain === 'true' }
		if (/[+#]/.test(message.topic)) throw new Error(m.no_wildcards)
		if (state.value !== 'on') {
			await unwrap(lacewing.POST('/publish', { body: { ...message, payload: sent.payload, from: own.client, properties } }))
			keep(message, 'out')
			return m.published
		}
		const sending = client!.publish(message)
		keep(message, 'out') // list it before the broker delivers it back
		const code = await sending
		if (!message.qos || own.version !== '5') await checkAccepted(message)
		return code === 0x10 ? m.no_subscribers : message.qos ? m.acknowledged : m.published
	})
const qos = ['0', '1']
</script>

<template>
	<Page :title="t.menu.mqtt" :about="t.about.mqtt">
		<template #status><Badge :tone="state === 'on' ? 'good' : 'off'">{{ m.states[state] }}</Badge></template>
		<div class="split">
			<div class="stack">
				<Card v-if="can('operator')" :title="m.connection">
					<form class="stack" @submit.prevent="state === 'off' ? connect() : disconnect()">
						<div class="fields">
							<Field v-model="own.client" :label="t.clients.client" :disabled="state !== 'off'" mono />
							<Field v-model="own.version" :label="t.client.protocol" :disabled="state !== 'off'" :choices="{ 5: 'MQTT 5', 4: 'MQTT 3.1.1' }" />
							<Field v-model="own.username" :label="t.clients.username" :disabled="state !== 'off'" :placeholder="t.common.optional" />
							<Field v-model="own.password" :label="t.login.password" :disabled="state !== 'off'" type="secret" />
						</div>
						<div class="buttons"><button :class="{ primary: state === 'off' }">{{ state === 'off' ? m.connect : m.disconnect }}</button></div>
					</form>
				</Card>
				<Card v-if="state === 'on'" :title="t.menu.subscriptions">
					<form class="inline-form" @submit.prevent="subscribe">
						<Field v-model="wanted.filter" :label="t.queues.filter" mono required />
						<Field v-model="wanted.qos" label="QoS" :choices="qos" />
						<button>{{ m.subscribe }}</button>
					</form>
					<ul v-if="filters.length">
						<li v-for="f in filters" :key="f.filter" class="bar">
							<Name :text="f.filter" whole /> <Badge>QoS {{ f.qos }}</Badge>
							<button type="button" class="tool end" :aria-label="`${t.client.unsubscribe}: ${plain(f.filter)}`" :title="t.client.unsubscribe" @click="unsubscribe(f.filter)"><Icon name="close" /></button>
						</li>
					</ul>
				</Card>
				<Card :title="m.publish">
					<form class="stack" @submit.prevent="publish">
						<div class="inline-form">
							<Field v-model="sent.topic" :label="t.topics.topic" mono required />
							<Field v-model="sent.qos" label="QoS" :choices="qos" />
						</div>
						<Field v-model="sent.payload" :label="t.client.payload" type="text" :hint="state === 'on' ? '' : m.through_api" mono />
						<details v-if="state !== 'on'">
							<summary>{{ m.properties }}</summary>
							<div class="fields">
								<Field v-model="properties.content_type" :label="m.content_type" mono />
								<Field v-model="properties.response_topic" :label="m.response_topic" mono />
								<Field v-model="properties.correlation_data" :label="m.correlation_data" mono />
							</div>
						</details>
						<div class="bar">
							<Field v-model="sent.retain" :label="m.retain" type="flag" />
							<button class="end"><Icon name="send" />{{ m.publish }}</button>
						</div>
					</form>
				</Card>
			</div>
			<div class="stack">
				<Notice v-if="status.text" :tone="status.bad ? 'critical' : 'good'">{{ status.text }}</Notice>
				<Card :title="m.messages" flush>
					<template #actions><button v-if="lines.length" type="button" class="plain" @click="lines = []">{{ m.clear }}</button></template>
					<MessageList :lines="lines" :none="m.none" />
				</Card>
			</div>
		</div>
	</Page>
</template>
