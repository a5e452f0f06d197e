<script setup lang="ts">
// The streams with their filters, contents and limits.
import { lacewing, unwrap } from '../api'
import { binaryBytes, count, moment } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { to } from '../route'
import { ageLimit, create, sizeLimit, type Stream } from '../streams/streams'
import StreamState from '../streams/StreamState.vue'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

const s = t.streams
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/streams', { signal })))
const known = (stream: Stream) => (stream.state === 'unavailable' ? undefined : stream)
const columns: Column<Stream>[] = [
	{ id: 'name', head: t.common.name, name: (r) => r.name, link: (r) => to('stream', r.name) },
	{ id: 'state', head: t.clients.state },
	{ id: 'filters', head: s.filters, name: (r) => r.filters.join(', ') || undefined, from: 'm' },
	{ id: 'messages', head: t.mqtt.messages, text: (r) => count(known(r)?.messages), numeric: true },
	{ id: 'bytes', head: s.size, text: (r) => binaryBytes(known(r)?.bytes), numeric: true, from: 'm' },
	{ id: 'disk_bytes', head: t.usage.on_disk, about: t.usage.on_disk_about, text: (r) => binaryBytes(r.disk_bytes), numeric: true, from: 'l' },
	{ id: 'readers', head: s.readers, about: s.readers_about, text: (r) => count(r.readers), numeric: true, from: 'm' },
	{ id: 'oldest', head: s.oldest, text: (r) => moment(r.oldest), from: 'l' },
	{ id: 'max_age', head: s.max_age, text: ageLimit, from: 'l' },
	{ id: 'max_size', head: s.max_size, text: sizeLimit, from: 'l' },
]
</script>

<template>
	<Page :title="t.menu.streams" :about="t.about.streams" :error="error">
		<template v-if="can('admin')" #actions><button type="button" class="primary" @click="create().then(refresh)"><Icon name="plus" />{{ s.new }}</button></template>
		<Card flush>
			<Table :label="t.menu.streams" :columns="columns" :rows="data?.items" :by="(r) => r.name" :none="can('admin') ? s.none : s.none_ask_admin" icon="history">
				<template #state="{ row }"><StreamState :stream="row" /></template>
			</Table>
		</Card>
	</Page>
</template>
