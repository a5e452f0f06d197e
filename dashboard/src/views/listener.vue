<script setup lang="ts">
// One MQTT listener as one node has it, or without an ID in the address, the form for a new one.
import { computed } from 'vue'
import { lacewing, unwrap } from '../api'
import { chosenNode, runningNodes } from '../cluster'
import { sentence } from '../format'
import NodeSelect from '../parts/NodeSelect.vue'
import { load, poll } from '../poll'
import { route } from '../route'
import ListenerForm from '../settings/ListenerForm.vue'
import { fetchListenerSettings, fetchOverrides, fetchZones, nameOf, valuesOf } from '../settings/listeners'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const id = route.value.id
const node = chosenNode()
const knowsNodes = () => runningNodes().length > 0 // a link can name the node before the others are known
const { data, error, busy } = load(
	async (signal) => {
		const name = node.value
		if (!knowsNodes()) return undefined
		const byNode = await fetchListenerSettings(signal, name)
		if (id && !valuesOf(byNode.get(name)!, id).address) throw new Error(t.listener.not_found(name))
		const [overrides, zones] = await Promise.all([fetchOverrides([...byNode.keys()], signal), fetchZones(name, signal)])
		return { node: name, byNode, overrides, zones }
	},
	[node, knowsNodes],
)
const listeners = poll((signal) => unwrap(lacewing.GET('/listeners', { signal })), 5)
const cause = computed(() => listeners.data.value?.items.find((item) => item.node === node.value && item.name === nameOf(id))?.error)
</script>

<template>
	<Page :title="t.listener.new" :name="id ? nameOf(id) : undefined" :about="t.about.listener" parent="listeners">
		<template v-if="id" #actions><NodeSelect v-model="node" /></template>
		<Notice v-if="cause" tone="warning">{{ t.listeners.shut }}: {{ sentence(cause) }}</Notice>
		<ListenerForm v-if="data && !busy" v-bind="data" :existing="id" />
		<Card v-else flush><Empty :text="error || t.common.loading" /></Card>
	</Page>
</template>
