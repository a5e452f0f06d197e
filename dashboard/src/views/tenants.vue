<script setup lang="ts">
// The tenants with their usage. A quota applies to each node, so its meter shows the fullest node.
import { lacewing, unwrap, type Schemas } from '../api'
import { binaryBytes, count } from '../format'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Meter from '../ui/Meter.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type Tenant = Schemas['Tenant']

const s = t.tenants
const { data, error } = poll((signal) => unwrap(lacewing.GET('/tenants', { signal })))
const quotas = [
	{ id: 'connections', limit: 'max_connections', format: count },
	{ id: 'sessions', limit: 'max_sessions', format: count },
	{ id: 'subscriptions', limit: 'max_subscriptions', format: count },
	{ id: 'storage_bytes', limit: 'max_storage_bytes', format: binaryBytes },
] as const
const columns: Column<Tenant>[] = [
	{ id: 'name', head: t.common.name, name: (r) => r.name, link: (r) => to('clients', '', { tenant: r.name }) },
	{ id: 'state', head: t.clients.state, from: 'm' },
	...quotas.map(({ id }): Column<Tenant> => ({ id, head: s[id], about: s.quota_about, numeric: true, from: id === 'connections' ? undefined : 'm' })),
	{ id: 'publish_limit', head: s.publish_limit, text: (r) => (r.publish_limit === '0' ? t.streams.no_limit : r.publish_limit), numeric: true, from: 'l' },
	{ id: 'rejected', head: s.rejected, about: s.rejected_about, text: (r) => count(r.usage.rejected), numeric: true, from: 'l' },
]
</script>

<template>
	<Page :title="t.menu.tenants" :about="t.about.tenants" :error="error">
		<Card flush>
			<Table :label="t.menu.tenants" :columns="columns" :rows="data?.items" :by="(r) => r.name" :none="s.none" icon="users">
				<template #state="{ row }"><Badge :tone="row.deleting ? 'off' : 'good'">{{ row.deleting ? s.deleting : s.active }}</Badge></template>
				<template v-for="q in quotas" :key="q.id" #[q.id]="{ row }">
					{{ q.format(row.usage[q.id]) }}
					<span v-if="row[q.limit]" :title="s.fullest(q.format(row.highest[q.id]))">
						<Meter :share="row.highest[q.id] / row[q.limit]" :warn="row.highest[q.id] >= row[q.limit]" />
						<span class="quiet small m">{{ s.per_node(q.format(row[q.limit])) }}</span>
					</span>
				</template>
			</Table>
		</Card>
	</Page>
</template>
