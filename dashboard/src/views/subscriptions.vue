<script setup lang="ts">
// Subscriptions, searched by filter prefix, by client ID, or by a topic that they match.
import { computed, ref, watch } from 'vue'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import { poll } from '../poll'
import { refine, route, to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Segments from '../ui/Segments.vue'
import Table, { type Column } from '../ui/Table.vue'

type Kind = 'q' | 'client_id' | 'topic'
const kinds: Kind[] = ['q', 'client_id', 'topic']
const size = 50
const s = t.subscriptions

const picked = ref<Kind>('q') // applies while the address has no search
const look = (by: Kind, text: string) => refine({ q: undefined, client_id: undefined, topic: undefined, [(picked.value = by)]: text })
const kind = computed({ get: (): Kind => kinds.find((name) => route.value.query[name]) ?? picked.value, set: (by) => look(by, word.value) })
const word = computed({ get: (): string => route.value.query[kind.value] ?? '', set: (text) => look(kind.value, text) })

const cursors = ref<string[]>([])
watch([kind, word], () => (cursors.value = []), { flush: 'sync' })
const { data, error } = poll(
	(signal) => unwrap(lacewing.GET('/subscriptions', { params: { query: { [kind.value]: word.value || undefined, cursor: cursors.value.at(-1), limit: size } }, signal })),
	5,
	[kind, word, () => cursors.value.at(-1)],
)

const columns: Column<Schemas['Subscription']>[] = [
	{ id: 'filter', head: t.queues.filter },
	{ id: 'client_id', head: t.clients.client, name: (r) => r.client_id, link: (r) => to('client', r.client_id) },
	{ id: 'qos', head: 'QoS', text: (r) => r.qos + (r.no_local ? ` · ${t.client.no_local}` : ''), from: 'm' },
	{ id: 'connected', head: t.clients.state, from: 'm' },
	{ id: 'node', head: t.clients.node, text: (r) => r.node, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.subscriptions" :about="t.about.subscriptions" :error="error">
		<Card flush>
			<template #head>
				<SearchBox v-model="word" :label="s.examples[kind]" />
				<Segments v-model="kind" :label="s.by" :choices="s.kinds" />
			</template>
			<template #actions>
				<a v-if="kind === 'topic' && word" class="button plain" :href="to('explain', '', { topic: word })">{{ t.topics.why }}</a>
				<span v-if="data" class="quiet" role="status">{{ s.found(data.total, count(data.total)) }}</span>
			</template>
			<Table :label="t.menu.subscriptions" :columns="columns" :rows="data?.items" :by="(r) => [r.node, r.client_id, r.filter].join('\n')" :none="word ? s.no_match : s.none_yet" icon="rss">
				<template #filter="{ row }"><Name :text="row.filter" /> <Badge v-if="row.suspended" tone="warning" :title="t.client.suspended_about">{{ t.client.suspended }}</Badge><Badge v-else-if="row.denied" tone="warning" :title="t.client.denied_about">{{ t.client.denied }}</Badge></template>
				<template #connected="{ row }"><Badge :tone="row.connected ? 'good' : 'off'">{{ t.clients.states[row.connected ? 'online' : 'offline'] }}</Badge></template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
	</Page>
</template>
