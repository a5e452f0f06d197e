<script setup lang="ts">
// One bridge, or without a name in the address, the form for a new one.
import { useTemplateRef } from 'vue'
import { ifMatch, lacewing, orNull, unwrap, type Schemas } from '../api'
import BridgeForm from '../connectors/BridgeForm.vue'
import ConnectorPage from '../connectors/ConnectorPage.vue'
import { ask } from '../feedback'
import { poll } from '../poll'
import { proceed, route, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const name = route.value.id
const params = { path: { name } }
const { data, error, refresh } = poll(async (signal) => (name ? unwrap(lacewing.GET('/bridges/{name}', { params, signal })).catch(orNull) : null), 30)

const usesMQTT3 = ({ proto_ver }: Schemas['Connector']) => proto_ver === 'mqttv3' || proto_ver === 'mqttv4'

// Delete names the version in `data`, so it has to wait for a save that is under way.
const form = useTemplateRef('form')

function saved(now: Schemas['Bridge']) {
	data.value = now
	refresh()
}

const remove = (seen: Schemas['Bridge']) =>
	ask({
		title: t.access.delete_title(name),
		text: t.connectors.delete_means,
		action: t.common.delete,
		danger: true,
		fields: { end: { label: t.connectors.end_session, type: 'flag', value: 'false' } },
		async run({ end }) {
			if (end === 'true') await unwrap(lacewing.POST('/connectors/{kind}/{name}/actions', { params: { path: { kind: 'bridge', name } }, body: { action: 'end_session' } }))
			await unwrap(lacewing.DELETE('/bridges/{name}', { params: { ...params, header: ifMatch(seen) } }))
			proceed(to('connectors'))
			return t.access.deleted(name)
		},
	})
</script>

<template>
	<Page v-if="!name" :title="t.connectors.new_bridge" :about="t.about.bridge" parent="connectors"><BridgeForm /></Page>
	<ConnectorPage v-else kind="bridge" :name="name" parent="connectors" settings>
		<template #actions><button v-if="data && data.source !== 'file'" type="button" class="danger" :disabled="form?.busy" @click="remove(data)">{{ t.common.delete }}</button></template>
		<template #notices="{ leftover, nodes }">
			<Notice v-if="leftover" tone="warning">{{ t.connectors.leftover_messages }}</Notice>
			<Notice v-else-if="nodes.some(usesMQTT3)">{{ t.connectors.mqtt3_note }}</Notice>
		</template>
		<BridgeForm v-if="data" ref="form" :bridge="data" @saved="saved" />
		<Card v-else flush><Empty :text="error || (data === null ? t.connectors.not_defined : t.common.loading)" /></Card>
	</ConnectorPage>
</template>
