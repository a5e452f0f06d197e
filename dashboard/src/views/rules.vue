<script setup lang="ts">
// The rules with their sources, actions and counters.
import { lacewing, unwrap, type Schemas } from '../api'
import { pollConnectors } from '../connectors/connectors'
import { count, rate } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import RuleState from '../rules/RuleState.vue'
import { sinksOf } from '../rules/sinks'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

const r = t.rules
const { data, error } = poll((signal) => unwrap(lacewing.GET('/rules', { signal })), 3)
const connectors = pollConnectors(3)
const columns: Column<Schemas['Rule']>[] = [
	{ id: 'name', head: t.common.name, name: (rule) => rule.name, link: (rule) => to('rule', rule.name) },
	{ id: 'state', head: t.clients.state, wraps: true },
	{ id: 'sources', head: r.sources, name: (rule) => rule.sources.join(', '), from: 'm' },
	{ id: 'does', head: r.actions, text: (rule) => rule.actions.map((a) => [r.types[a.type], a.sink].filter(Boolean).join(' ')).join(', ') || '–', from: 'l' },
	{ id: 'rate', head: r.rate, text: (rule) => rate(rule.rate), numeric: true, from: 'm' },
	{ id: 'rows', head: r.rows, text: (rule) => count(rule.counters.rows), numeric: true, from: 'm' },
	{ id: 'failed', head: r.failed, text: (rule) => count(rule.counters.failed + rule.counters.actions_failed), numeric: true },
	{ id: 'dead_letters', head: t.menu.letters, text: (rule) => count(rule.counters.dead_letters || (rule.dead_letters ? 0 : undefined)), numeric: true, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.rules" :about="t.about.rules" :error="error">
		<template #actions><a class="button primary" :href="to('rule')"><Icon name="plus" />{{ r.new }}</a></template>
		<Card flush>
			<Table :label="t.menu.rules" :columns="columns" :rows="data?.items" :by="(rule) => rule.name" :none="r.none" icon="workflow">
				<template #state="{ row }"><RuleState :rule="row" :sinks="sinksOf(row, connectors.data.value)" /></template>
			</Table>
		</Card>
	</Page>
</template>
