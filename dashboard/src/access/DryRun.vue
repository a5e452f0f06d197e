<script setup lang="ts">
// The clients that would lose access under other rules.
import type { Schemas } from '../api'
import { warningText } from '../feedback'
import { count } from '../format'
import { to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Notice from '../ui/Notice.vue'
import Table, { type Column } from '../ui/Table.vue'
import { summary } from './acl'

defineProps<{ result: Schemas['AccessDryRun'] }>()
const total = ({ subscriptions, topics, narrowed = 0 }: Schemas['AccessDryRun']) => subscriptions + narrowed + topics
const columns: Column<Schemas['AccessLoss']>[] = [
	{ id: 'client', head: t.clients.client, name: (r) => r.client_id, link: (r) => to('client', r.client_id) },
	{ id: 'action', head: t.acl.loses, text: (r) => t.acl.actions[r.action] + (r.certain ? '' : ` (${t.acl.uncertain})`), from: 'm' },
	{ id: 'topic', head: t.topics.topic, name: (r) => (r.withheld ? t.acl.part_of(r.withheld.join(', '), r.topic) : r.topic), wraps: true },
	{ id: 'queued', head: t.clients.queue, text: (r) => count(r.action === 'subscribe' ? (r.queued ?? 0) : undefined), numeric: true, from: 'm' },
	{ id: 'rule', head: t.acl.rule, name: (r) => r.rule || 'mqtt.acl_nomatch', from: 'm' },
]
</script>

<template>
	<Notice :tone="result.clients || result.warnings.length || result.unchecked_nodes.length ? 'warning' : 'good'">{{ summary(result) }}</Notice>
	<Notice v-for="warning in result.warnings" :key="warning" tone="warning">{{ warningText(warning) }}</Notice>
	<Card v-if="result.items.length" :title="t.acl.losses" flush>
		<Table :label="t.acl.losses" :columns="columns" :rows="result.items" :by="(r) => [r.client_id, r.action, r.topic].join('\n')" limited />
		<p v-if="total(result) > result.items.length" class="foot quiet">{{ t.common.rows('1', count(result.items.length), count(total(result))) }}</p>
	</Card>
</template>
