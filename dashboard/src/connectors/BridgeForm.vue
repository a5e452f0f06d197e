<script setup lang="ts">
// The settings of a new or existing bridge. The fields come from the node's table of keys.
import { computed, ref, shallowRef, watch } from 'vue'
import { ifMatch, lacewing, unwrap, type Schemas } from '../api'
import { runningNodes } from '../cluster'
import { useDraftOf } from '../drafts'
import { showWarnings, useTask } from '../feedback'
import { sentence } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { proceed, route, to } from '../route'
import { entryOf, fetchSettings, withoutEmpty, type Entry, type Values } from '../settings/entries'
import SettingsForm from '../settings/SettingsForm.vue'
import { t } from '../texts'
import { splitFilters } from '../topics/filters'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'

const { bridge } = defineProps<{ bridge?: Schemas['Bridge'] }>()
const emit = defineEmits<{ saved: [Schemas['Bridge']] }>()
let base = bridge // the version that the form shows; the property follows other people's changes
const c = t.connectors
const prefix = 'bridge.$name.'
const main = ['address', 'proto_ver', 'username', 'password', 'client_id', 'forwards', 'mountpoint', 'subscriptions', 'receive_mountpoint']
const examples: Values = { address: 'mqtts://broker.example.com', forwards: 'plant/#, alerts/#' }

const node = computed(() => runningNodes()[0])
const entries = poll(
	async (signal): Promise<Entry[] | undefined> => {
		if (!node.value) return undefined
		const keys = (await fetchSettings(node.value, signal)).filter(({ key }) => key.startsWith(prefix) && !key.includes('$N'))
		return [...keys.map((s) => ({ ...entryOf(s), key: s.key.slice(prefix.length), required: s.key === prefix + 'address', example: examples[s.key.slice(prefix.length)] })), { key: 'subscriptions', type: 'list', default: '', example: 'commands/#', description: c.subscriptions_about }]
	},
	600,
	[node],
)

// The numbered keys subscription.N.topic and subscription.N.qos are edited as one list of filters.
const stored = bridge?.settings ?? {}
const subscribed = Object.keys(stored).flatMap((key) => (/^subscription\.\d+\.topic$/.test(key) ? { topic: stored[key]!, qos: stored[key.replace(/topic$/, 'qos')] ?? '' } : []))
const topics = subscribed.map(({ topic }) => topic)
const name = ref(bridge?.name ?? '')
const values = ref<Values>({ ...stored, subscriptions: topics.join('\n') })
const markSaved = useDraftOf(() => [name.value, values.value])

function settings(): Values {
	const { subscriptions = '', ...all } = values.value
	if (all.forwards && all.forwards !== stored.forwards) all.forwards = splitFilters(all.forwards).join(',')
	if (subscriptions === topics.join('\n')) return withoutEmpty(all, stored)
	const rest = Object.fromEntries(Object.entries(all).filter(([key]) => !key.startsWith('subscription.')))
	for (const [i, topic] of splitFilters(subscriptions, topics).entries()) {
		rest[`subscription.${i + 1}.topic`] = topic
		rest[`subscription.${i + 1}.qos`] = subscribed.find((s) => s.topic === topic)?.qos ?? ''
	}
	return withoutEmpty(rest, stored)
}

const { busy, error, run } = useTask()
defineExpose({ busy })
const nameError = computed(() => (!bridge && /already exists|bridge name|^Invalid name/i.test(error.value)) || error.value === t.common.name_rule)
const save = () =>
	run(async () => {
		if (!/^[\w-]+$/.test(name.value)) throw new Error(t.common.name_rule)
		if (bridge) base = await unwrap(lacewing.PUT('/bridges/{name}', { params: { path: { name: bridge.name }, header: ifMatch(base) }, body: { settings: settings() } }))
		else base = await unwrap(lacewing.POST('/bridges', { body: { name: name.value, settings: settings() } }))
		markSaved()
		emit('saved', base)
		if (!values.value.forwards?.trim() && !values.value.subscriptions?.trim()) showWarnings([c.no_topics])
		if (route.value.view === 'bridge') proceed(to('bridge', name.value)) // the user may have gone elsewhere meanwhile
		return t.common.saved
	})

const tested = shallowRef<Schemas['BridgeTestResult']>()
watch(values, () => (tested.value = undefined))
const test = () =>
	run(async () => {
		tested.value = undefined
		tested.value = await unwrap(lacewing.POST('/bridges/test', { body: { name: bridge?.name, settings: settings() } }))
	})
</script>

<template>
	<Notice v-if="bridge && bridge.source !== 'api'">{{ t.common.from_file }}</Notice>
	<Card v-if="!entries.data.value" flush><Empty :text="entries.error.value || t.common.loading" /></Card>
	<SettingsForm
		v-else
		v-model="values"
		:entries="entries.data.value"
		:main="main"
		:error="nameError ? '' : error.replace(/subscription\.\d+\.topic/, 'subscriptions')"
		:disabled="!can('admin') || (bridge && bridge.source !== 'api')"
		:busy="busy"
		:action="bridge ? t.common.save : t.common.create"
		@submit="save"
	>
		<template v-if="!bridge" #first><Field v-model="name" :label="t.common.name" :hint="c.name_about" :error="nameError ? error : ''" mono required beside /></template>
		<template #result>
			<Notice v-if="tested" :tone="tested.ok ? 'good' : 'critical'">{{ [tested.ok ? t.common.connected : (tested.error ?? ''), ...tested.notes].map(sentence).join(' ') }}</Notice>
		</template>
		<template #buttons><button type="button" :disabled="busy" @click="test">{{ t.common.test_connection }}</button></template>
	</SettingsForm>
</template>
