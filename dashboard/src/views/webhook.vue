<script setup lang="ts">
// The web hook, which is a plugin. Its rules, one JSON setting for each event, are edited as a list of events.
import { lacewing, orNull, unwrap } from '../api'
import { chosenNode } from '../cluster'
import ConnectorPage from '../connectors/ConnectorPage.vue'
import EventRules from '../connectors/EventRules.vue'
import { addedEvents, events, rulesOf, withRules } from '../connectors/events'
import { ask } from '../feedback'
import { can } from '../login'
import NodeSelect from '../parts/NodeSelect.vue'
import { proceed, refine, to } from '../route'
import type { Values } from '../settings/entries'
import PluginForm from '../settings/PluginForm.vue'
import { offerForce, setLoaded } from '../settings/plugins'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Notice from '../ui/Notice.vue'

const plugin = 'emqx_web_hook'
const node = chosenNode()
const main = ['web.hook.api.url', 'web.hook.secret', 'web.hook.encode_payload', 'web.hook.batch_size']
const postsEvents = (values: Values) => events.some((event) => rulesOf(values, event).length)
const withoutEvents = (values: Values) => events.reduce((all, event) => withRules(all, event, []), values)

function describeAdded(before: Values, after: Values) {
	const added = addedEvents(before, after)
	return added.length ? t.connectors.posts_more(added.join(', ')) : undefined
}

/** Undoes an earlier stop, which would outlast unloading the plugin. */
const reset = () => unwrap(lacewing.POST('/connectors/{kind}/{name}/actions', { params: { path: { kind: 'web_hook', name: 'web_hook' } }, body: { action: 'reset' } }))

const start = {
	label: t.connectors.save_and_start,
	async run(node?: string) {
		if (!(await offerForce(t.plugins.load_anyway, (force) => setLoaded(plugin, { loaded: true, node, force })))) return
		await reset()
		refine({ tab: undefined })
	},
}

const remove = () =>
	ask({
		title: t.access.delete_title('web_hook'),
		text: t.connectors.delete_webhook_means,
		action: t.common.delete,
		danger: true,
		async run() {
			await setLoaded(plugin, { loaded: false }) // first, because a web hook without settings posts all events
			await unwrap(lacewing.DELETE('/overrides', { params: { query: { plugin } } })).catch(orNull) // a file may have all its settings
			proceed(to('connectors'))
			return t.access.deleted('web_hook')
		},
	})
</script>

<template>
	<ConnectorPage kind="web_hook" name="web_hook" parent="connectors" :about="t.about.webhook" settings>
		<template #actions="{ active }"><button v-if="active" type="button" class="danger" @click="remove">{{ t.common.delete }}</button></template>
		<template #notices="{ leftover }"><Notice v-if="leftover" tone="warning">{{ t.connectors.leftover_events }}</Notice></template>
		<template #default="{ active }">
			<div><NodeSelect v-model="node" /></div>
			<PluginForm v-if="node" v-slot="{ values, update }" :key="node" :plugin="plugin" :node="node" :main="main" :hidden="/^web\.hook\.rule\./" :caution="describeAdded" :running="active" :start="active ? undefined : start" testable>
				<Card :title="t.menu.events">
					<p class="quiet">{{ t.connectors.events_about }}</p>
					<div v-if="can('admin')"><button type="button" :disabled="!postsEvents(values)" @click="update(withoutEvents(values))">{{ t.connectors.no_events }}</button></div>
					<div class="thirds">
						<EventRules v-for="event in events" :key="event" :event="event" :model-value="values" @update:model-value="update" />
					</div>
				</Card>
			</PluginForm>
		</template>
	</ConnectorPage>
</template>
