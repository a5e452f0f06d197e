<script setup lang="ts">
// One sink, or without a name in the address, the form for a new one.
import { useTemplateRef } from 'vue'
import { ifMatch, lacewing, orNull, unwrap, type Schemas } from '../api'
import ConnectorPage from '../connectors/ConnectorPage.vue'
import { ask } from '../feedback'
import { sentence } from '../format'
import { poll } from '../poll'
import { proceed, route, to } from '../route'
import SinkForm from '../rules/SinkForm.vue'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const name = route.value.id
const params = { path: { name } }
const { data, error, refresh } = poll(async (signal) => (name ? unwrap(lacewing.GET('/sinks/{name}', { params, signal })).catch(orNull) : null), 30)

// Delete names the version in `data`, so it has to wait for a save that is under way.
const form = useTemplateRef('form')

function saved(now: Schemas['Sink']) {
	data.value = now
	refresh()
}

const remove = (seen: Schemas['Sink']) =>
	ask({
		title: t.access.delete_title(name),
		text: t.sinks.delete_means,
		action: t.common.delete,
		danger: true,
		async run() {
			await unwrap(lacewing.DELETE('/sinks/{name}', { params: { ...params, header: ifMatch(seen) } }))
			proceed(to('sinks'))
			return t.access.deleted(name)
		},
	})
</script>

<template>
	<Page v-if="!name" :title="t.sinks.new" :about="t.about.sinks" parent="sinks"><SinkForm /></Page>
	<ConnectorPage v-else kind="sink" :name="name" parent="sinks" :about="data ? (data.rules.length ? t.sinks.used_by(data.rules.join(', ')) : t.sinks.unused) : undefined" settings>
		<template #actions><button v-if="data?.source === 'api'" type="button" class="danger" :disabled="form?.busy" @click="remove(data)">{{ t.common.delete }}</button></template>
		<template #notices><Notice v-for="warning in data?.warnings" :key="warning" tone="warning">{{ sentence(warning) }}</Notice></template>
		<SinkForm v-if="data" ref="form" :sink="data" @saved="saved" />
		<Card v-else flush><Empty :text="error || (data === null ? t.connectors.not_defined : t.common.loading)" /></Card>
	</ConnectorPage>
</template>
