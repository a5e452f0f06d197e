<script setup lang="ts">
// The web hook, which is a plugin. Its rules, one JSON setting for each event, are edited as a list of events.
import { chosenNode } from '../cluster'
import ConnectorPage from '../connectors/ConnectorPage.vue'
import EventRules from '../connectors/EventRules.vue'
import NodeSelect from '../parts/NodeSelect.vue'
import { refine } from '../route'
import PluginForm from '../settings/PluginForm.vue'
import { offerForce, setLoaded } from '../settings/plugins'
import { t } from '../texts'
import Card from '../ui/Card.vue'

const plugin = 'emqx_web_hook'
const node = chosenNode()
const main = ['web.hook.api.url', 'web.hook.secret', 'web.hook.encode_payload', 'web.hook.batch_size']
const events = ['client.connected', 'client.disconnected', 'client.subscribe', 'client.unsubscribe', 'session.created', 'session.subscribed', 'session.unsubscribed', 'session.terminated', 'message.publish', 'message.delivered', 'message.acked']

const start = {
	label: t.connectors.save_and_start,
	async run(node?: string) {
		if (await offerForce(t.plugins.load_anyway, (force) => setLoaded(plugin, { loaded: true, node, force }))) refine({ tab: undefined })
	},
}
</script>

<template>
	<ConnectorPage v-slot="{ active }" kind="web_hook" name="web_hook" parent="connectors" :about="t.about.webhook" settings>
		<div><NodeSelect v-model="node" /></div>
		<PluginForm v-if="node" v-slot="{ values, update }" :key="node" :plugin="plugin" :node="node" :main="main" :hidden="/^web\.hook\.rule\./" :running="active" :start="active ? undefined : start" testable>
			<Card :title="t.menu.events">
				<p class="quiet">{{ t.connectors.events_about }}</p>
				<div class="thirds">
					<EventRules v-for="event in events" :key="event" :event="event" :model-value="values" @update:model-value="update" />
				</div>
			</Card>
		</PluginForm>
	</ConnectorPage>
</template>
