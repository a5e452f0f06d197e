<script setup lang="ts">
// The delayed messages of all nodes, searched by topic filter and publisher.
import { computed, ref } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { ask, attempt } from '../feedback'
import { binaryBytes, count, fromBase64, moment, plain, preview } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Notice from '../ui/Notice.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'

type Row = Schemas['DelayedMessage'] & { key: string }
const d = t.delayed
const filter = parameter('filter', '')
const publisher = parameter('publisher', '')
const payloads = ref(false)
const selection = computed(() => ({ filter: filter.value || undefined, client_id: publisher.value || undefined }))
const selects = computed(() => Boolean(filter.value || publisher.value))

const { data, error, refresh } = poll(
	(signal) => unwrap(lacewing.GET(payloads.value ? '/delayed/payloads' : '/delayed', { params: { query: { ...selection.value, limit: 50 } }, signal })),
	5,
	[filter, publisher, payloads],
)
const rows = computed(() => data.value?.items.map((m, i): Row => ({ ...m, key: String(i) })))

const columns = computed((): Column<Row>[] => [
	{ id: 'due', head: d.due, text: (m) => moment(m.due) },
	{ id: 'topic', head: t.topics.topic, name: (m) => m.topic },
	{ id: 'from', head: d.publisher, name: (m) => m.from, from: 'm' },
	payloads.value
		? { id: 'payload', head: t.client.payload, name: (m) => preview(fromBase64(m.payload ?? '')) }
		: { id: 'size', head: t.usage.size, text: (m) => binaryBytes(m.size), numeric: true, from: 'm' },
	{ id: 'node', head: t.clients.node, text: (m) => m.node, from: 'l' },
])

const remove = () =>
	attempt(async () => {
		const query = selection.value
		// The table may still show the result of an earlier search.
		const { total } = await unwrap(lacewing.GET('/delayed', { params: { query: { ...query, limit: 1 } } }))
		const selected = [query.filter && `${d.filter}: ${plain(query.filter)}`, query.client_id && `${d.publisher}: ${plain(query.client_id)}`]
		await ask({
			title: d.confirm(count(total)),
			text: `${d.means} (${selected.filter(Boolean).join(', ')})`,
			action: t.common.delete,
			danger: true,
			async run() {
				const { deleted } = await unwrap(lacewing.DELETE('/delayed', { params: { query } })).finally(refresh)
				return d.deleted(count(deleted))
			},
		})
	})
</script>

<template>
	<Card :title="d.title" flush>
		<template #head>
			<SearchBox v-model="filter" :label="d.filter" />
			<SearchBox v-model="publisher" :label="d.publisher" />
		</template>
		<template #actions>
			<span v-if="data?.total && !error" class="quiet" role="status">{{ d.shown(count(data.items.length), count(data.total)) }}</span>
			<template v-if="can('operator')">
				<button type="button" class="plain" :aria-pressed="payloads" @click="payloads = !payloads">{{ d.payloads }}</button>
				<button type="button" class="plain danger" :disabled="!selects || !data?.total" :title="selects ? undefined : d.delete_about" @click="remove">{{ d.delete }}</button>
			</template>
		</template>
		<div v-if="error || data?.missing.length" class="body">
			<Notice>{{ error || t.usage.missing(data!.missing.join(', ')) }}</Notice>
		</div>
		<Table v-if="!error" :label="d.title" :columns="columns" :rows="rows" :by="(m) => m.key" :none="selects ? d.no_match : d.none" icon="inbox" limited />
	</Card>
</template>
