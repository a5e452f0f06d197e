<script setup lang="ts">
// Bans by client ID, username or IP address.
import { ref, watch } from 'vue'
import { addBan } from '../actions'
import { lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { moment, plain } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'

const a = t.access
const size = 50
const mayBan = can('operator') || can('provisioner')
const q = parameter('q', '')
const cursors = ref<string[]>([])
watch(q, () => (cursors.value = []), { flush: 'sync' })
const { data, error, refresh } = poll(
	(signal) => unwrap(lacewing.GET('/bans', { params: { query: { q: q.value || undefined, cursor: cursors.value.at(-1), limit: size } }, signal })),
	15,
	[q, () => cursors.value.at(-1)],
)
type Ban = Schemas['ActiveBan']

const lift = ({ type, value }: Ban) =>
	ask({
		title: a.lift_title(plain(value)),
		text: a.lift_means,
		action: a.lift,
		run: () => unwrap(lacewing.DELETE('/bans', { params: { query: { type, value } } })).then(refresh).then(() => a.lifted(plain(value))),
	})

const optional = (text: string) => (text ? plain(text) : '–')
const columns: Column<Ban>[] = [
	{ id: 'who', head: a.who, name: (b) => b.value },
	{ id: 'as', head: a.what, text: (b) => a.kinds[b.type], wraps: true },
	{ id: 'reason', head: a.reason, text: (b) => optional(b.reason), from: 'm' },
	{ id: 'by', head: a.by, text: (b) => optional(b.by), from: 'm' },
	{ id: 'until', head: a.until, text: (b) => (b.until ? moment(b.until) : a.never), wraps: true },
]
</script>

<template>
	<Page :title="t.menu.bans" :about="t.about.bans" :error="error">
		<template v-if="mayBan" #actions><button type="button" class="primary" @click="addBan().then(refresh)"><Icon name="plus" />{{ t.bans.add }}</button></template>
		<Card flush>
			<template #head><SearchBox v-model="q" :label="t.bans.search" /></template>
			<Table :label="t.menu.bans" :columns="columns" :rows="data?.items" :by="(b) => b.type + '\n' + b.value" :none="q ? t.bans.no_match : t.bans.none" icon="ban">
				<template v-if="mayBan" #actions="{ row }"><button type="button" class="plain" @click="lift(row)">{{ a.lift }}</button></template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
	</Page>
</template>
