<script setup lang="ts">
// The plugins on all nodes with their health, or with a name in the address, one plugin's settings.
import { computed } from 'vue'
import { chosenNode } from '../cluster'
import { attempt } from '../feedback'
import { can } from '../login'
import NodeSelect from '../parts/NodeSelect.vue'
import { route, to } from '../route'
import PluginForm from '../settings/PluginForm.vue'
import { pollPlugins, switchPlugin, type Plugin } from '../settings/plugins'
import PluginState from '../settings/PluginState.vue'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

const p = t.plugins
const id = route.value.id
const node = chosenNode()
const { data, error, refresh } = pollPlugins()
const chosen = computed(() => data.value?.find(({ name }) => name === id))
const load = ({ name, testable }: Plugin, node?: string) => attempt(() => switchPlugin(name, true, { testable, node }).then(refresh))
const start = { label: p.save_and_load, run: (node?: string) => load(chosen.value!, node) }

const groupOf = ({ name }: Plugin) => (name.startsWith('emqx_auth_') ? 'authentication' : /^emqx_(coap|lwm2m|sn|stomp)$/.test(name) ? 'gateways' : 'other')
const groups = computed(() => (['authentication', 'gateways', 'other'] as const).map((group) => ({ group, rows: data.value?.filter((plugin) => groupOf(plugin) === group) })))

/** Plugins whose settings have a page of their own. */
const pages: Record<string, string> = { emqx_bridge_mqtt: to('connectors'), emqx_web_hook: to('webhook', '', { tab: 'settings' }), emqx_rule_engine: to('rules') }

const columns: Column<Plugin>[] = [
	{ id: 'name', head: p.plugin, wraps: true },
	{ id: 'about', head: p.what, wraps: true, from: 'm' },
	{ id: 'state', head: t.clients.state },
]
</script>

<template>
	<Page v-if="id" :title="chosen?.title ?? id" :about="chosen?.about" parent="plugins" :error="error">
		<template #status><PluginState v-if="chosen" :plugin="chosen" /></template>
		<template #actions>
			<NodeSelect v-model="node" />
			<template v-if="chosen && can('admin')">
				<button v-if="chosen.off.length && pages[id]" type="button" class="primary" @click="load(chosen)">{{ p.load }}</button>
				<button v-if="chosen.on.length" type="button" class="danger" @click="switchPlugin(id, false).then(refresh)">{{ p.unload }}</button>
			</template>
		</template>
		<Notice v-for="problem in chosen?.problems" :key="problem" tone="critical">{{ problem }}</Notice>
		<Card v-if="data && !chosen" flush><Empty icon="plugin" :text="t.shell.no_view" /></Card>
		<Card v-else-if="chosen && pages[id]" flush><Empty icon="plugin" :text="p.own_page"><a class="button primary" :href="pages[id]">{{ t.menu.settings }}</a></Empty></Card>
		<PluginForm v-else-if="chosen && node" :key="node" :plugin="id" :node="node" :testable="chosen.testable" :running="chosen.on.length > 0" :start="chosen.off.length ? start : undefined" />
	</Page>
	<Page v-else :title="t.menu.plugins" :about="t.about.plugins" :error="error">
		<Card v-for="{ group, rows } in groups" :key="group" class="plugins" :title="p.groups[group]" flush>
			<Table :label="p.groups[group]" :columns="columns" :rows="rows" :by="(r) => r.name">
				<template #name="{ row }"><a :href="pages[row.name] ?? to('plugins', row.name)">{{ row.title }}</a> <code class="quiet l">{{ row.name }}</code></template>
				<template #about="{ row }">
					<p v-for="problem in row.problems" :key="problem" class="critical">{{ problem }}</p>
					<span v-if="!row.problems.length" class="quiet">{{ row.about }} {{ row.order ? p.order(row.order) : '' }}</span>
					<p v-if="row.inherited.length" class="quiet">{{ p.inherited(row.inherited.join(', ')) }}</p>
				</template>
				<template #state="{ row }"><PluginState :plugin="row" /></template>
				<template v-if="can('admin')" #actions="{ row }">
					<button v-if="row.off.length" type="button" class="plain" @click="load(row)">{{ p.load }}</button>
					<button v-if="row.on.length" type="button" class="plain" @click="switchPlugin(row.name, false).then(refresh)">{{ p.unload }}</button>
				</template>
			</Table>
		</Card>
	</Page>
</template>

<style>
.plugins td a { margin-inline-end: 6px; font-weight: 500; }
.plugins td code { font-size: 11px; }
@media (min-width: 640px) {
	.plugins table { table-layout: fixed; }
	.plugins th:first-child { width: 28%; }
	.plugins th:nth-child(3) { width: 140px; }
	.plugins th:nth-child(4) { width: 130px; }
}
</style>
