<script setup lang="ts">
// The tenants with their usage. The meter of a quota for each node shows the fullest node.
import { change, create, describeLimit, remove, type Tenant } from '../access/tenants'
import { lacewing, unwrap } from '../api'
import { binaryBytes, count } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Meter from '../ui/Meter.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

const s = t.tenants
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/tenants', { signal })))
const isShared = (r: Tenant) => r.scope === 'cluster'
const limited = (r: Tenant) => (isShared(r) ? r.usage : r.highest)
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
	{ id: 'publish_limit', head: s.publish_limit, numeric: true, from: 'l' },
	{ id: 'dropped', head: s.dropped, about: s.dropped_about, text: (r) => count(r.usage.dropped), numeric: true, from: 'l' },
	{ id: 'rejected', head: s.rejected, about: s.rejected_about, text: (r) => count(r.usage.rejected), numeric: true, from: 'l' },
]
</script>

<template>
	<Page :title="t.menu.tenants" :about="t.about.tenants" :error="error">
		<template v-if="can('admin')" #actions><button type="button" class="primary" @click="create().then(refresh)"><Icon name="plus" />{{ s.new }}</button></template>
		<Notice v-if="data?.items[0]?.missing?.length">{{ s.incomplete(data.items[0].missing.join(', ')) }}</Notice>
		<Card flush>
			<Table :label="t.menu.tenants" :columns="columns" :rows="data?.items" :by="(r) => r.name" :none="s.none" icon="users">
				<template #state="{ row }"><Badge :tone="row.deleting ? 'off' : 'good'">{{ row.deleting ? s.deleting : s.active }}</Badge></template>
				<template v-for="q in quotas" :key="q.id" #[q.id]="{ row }">
					{{ q.format(row.usage[q.id]) }}
					<span v-if="row[q.limit]" class="quota" :title="isShared(row) ? undefined : s.fullest(q.format(row.highest[q.id]))">
						<Meter :share="limited(row)[q.id] / row[q.limit]" :warn="limited(row)[q.id] >= row[q.limit]" />
						<span class="quiet small">{{ (isShared(row) ? s.per_cluster : s.per_node)(q.format(row[q.limit])) }}</span>
					</span>
				</template>
				<template #publish_limit="{ row }">
					<span class="publish-limit">{{ describeLimit(row.publish_limit) ?? t.streams.no_limit }}</span>
					<span v-if="describeLimit(row.publish_limit) && !isShared(row)" class="quota quiet small">{{ s.on_each_node }}</span>
				</template>
				<template v-if="can('admin')" #actions="{ row }">
					<template v-if="!row.deleting">
						<button type="button" class="plain" @click="change(row).then(refresh)">{{ t.common.edit }}</button>
						<button type="button" class="plain danger" @click="remove(row).then(refresh)">{{ t.common.delete }}</button>
					</template>
				</template>
			</Table>
		</Card>
	</Page>
</template>

<style>
.quota { display: grid; justify-items: end; }
.quota .meter { margin-block: 3px; }
.publish-limit { display: block; min-width: 14ch; white-space: normal; }
</style>
