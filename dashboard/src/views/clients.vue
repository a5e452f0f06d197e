<script setup lang="ts">
// Connected and offline clients, searched and sorted by the server, with bulk actions.
import { computed, ref, watch } from 'vue'
import { act, anywhere, asClientID, type Action } from '../actions'
import { unwrap, lacewing, type Schemas } from '../api'
import { count } from '../format'
import { can } from '../login'
import Clients from '../parts/Clients.vue'
import NodeSelect from '../parts/NodeSelect.vue'
import TenantSelect from '../parts/TenantSelect.vue'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Segments from '../ui/Segments.vue'

const size = 50
const q = parameter('q', '')
const node = parameter('node', '')
const tenant = parameter('tenant', '')
const state = parameter<Schemas['ClientState']>('state', 'all', ['online', 'offline'])
const sort = parameter<Schemas['ClientOrder']>('sort', 'queue')
// The client IDs of a tenant have its prefix, so a search within a tenant covers only client IDs.
const pattern = () => (tenant.value ? `id:${tenant.value}:*${q.value.replace(/^id:/, '').replace(`${tenant.value}:`, '')}` : anywhere(q.value))
const search = computed(() => ({ q: pattern(), state: state.value, node: node.value || undefined }))
const filtered = computed(() => !!(q.value || node.value || tenant.value) || state.value !== 'all')

// The pages are in the URL, so that Back returns to the same one.
const pages = parameter('pages', '')
const cursors = computed({ get: () => pages.value.split(' ').filter(Boolean).map(decodeURIComponent), set: (all) => (pages.value = all.map(encodeURIComponent).join(' ')) })
const chosen = ref(can('operator') ? new Set<string>() : undefined)
function restart() {
	cursors.value = []
	chosen.value &&= new Set()
}
watch([q, node, tenant, state, sort], restart, { flush: 'sync' })

// The response remembers its search, so that a bulk action never pairs a new search with the count of the previous one.
const { data, error, refresh } = poll(
	async (signal) => {
		const asked = { search: search.value, filtered: filtered.value }
		return { ...asked, ...(await unwrap(lacewing.GET('/clients', { params: { query: { ...asked.search, sort: sort.value, cursor: cursors.value.at(-1), limit: size } }, signal }))) }
	},
	5,
	[q, node, tenant, state, sort, () => cursors.value.at(-1)],
)

/** The number of clients that an action applies to: the selection, or else all matches of an active search or filter. */
const targets = computed(() => (chosen.value ? chosen.value.size || (data.value?.filtered ? data.value.total : 0) : 0))
const allOffline = computed(() => (chosen.value?.size ? [...chosen.value].every((id) => data.value?.items.some((c) => c.client_id === id && !c.connected)) : state.value === 'offline'))
const actions = computed((): Action[] => (allOffline.value ? ['ban', 'end_session'] : ['kick', 'ban', 'end_session']))
async function start(action: Action) {
	if (await act(action, chosen.value!.size ? { client_ids: [...chosen.value!] } : data.value!.search, targets.value)) restart()
	refresh()
}
</script>

<template>
	<Page :title="t.menu.clients" :about="t.about.clients" :error="error">
		<Card flush>
			<template #head>
				<SearchBox v-model="q" :label="t.clients.search" :hint="t.clients.how" />
				<Segments v-model="state" :label="t.clients.state" :choices="t.clients.states" />
				<TenantSelect v-model="tenant" />
				<NodeSelect v-model="node" all />
			</template>
			<template #actions>
				<span v-if="data" class="quiet" role="status">{{ chosen?.size ? t.clients.with_chosen(count(targets)) : t.clients.found(data.total, count(data.total)) }}</span>
				<button v-for="action in targets ? actions : []" :key="action" type="button" @click="start(action)">{{ t.actions[action].verb }}</button>
			</template>
			<Clients
				v-model:chosen="chosen"
				:sort="sort"
				:label="t.menu.clients"
				:names="['client_id', 'state', 'username', 'protocol', 'address', 'queue', 'dropped', 'ack_time', 'in', 'out', 'reconnects']"
				:rows="data?.items"
				sorts-by-id
				icon="cable"
				:none="filtered ? t.clients.no_match : t.clients.none_yet"
				@update:sort="sort = $event as Schemas['ClientOrder']"
			>
				<template #empty>
					<a v-if="!filtered" class="button primary" :href="to('start')">{{ t.start.connect }}</a>
					<button v-else-if="asClientID(q)" type="button" @click="q = asClientID(q)!">{{ t.clients.as_client_id }}</button>
				</template>
			</Clients>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
	</Page>
</template>
