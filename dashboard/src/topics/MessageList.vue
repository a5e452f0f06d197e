<script setup lang="ts">
// Messages, newest first, above the full payload of the chosen or the newest one.
import { computed, shallowRef } from 'vue'
import type { Schemas } from '../api'
import { clock } from '../format'
import { route, to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Payload from '../ui/Payload.vue'
import Table, { type Column } from '../ui/Table.vue'
import { summarize } from './messages'

export interface Line {
	number: number
	at: string
	topic: string
	raw: Uint8Array
	/** The full size, if `raw` is truncated. */
	size?: number
	decoded?: Schemas['DecodedPayload']
	qos: number
	retain: boolean
	way?: 'in' | 'out'
	/** The publisher's client ID. */
	from?: string
}
const props = defineProps<{ lines: Line[]; none: string; /** Whether the lines come from a stream, and their numbers are offsets. */ recorded?: boolean }>()

const pinned = shallowRef<Line>()
const shown = computed(() => props.lines.length > 0 && (pinned.value ?? props.lines[0]!))
// A stream can hold topics that its filters no longer match, so its own page shows them.
const historyOf = (topic: string) => (route.value.view === 'stream' ? to('stream', route.value.id, { ...route.value.query, topic }) : to('topics', topic, { ...route.value.query, tab: 'history' }))
const columns: Column<Line>[] = [
	{ id: 'at', head: t.events.at },
	{ id: 'topic', head: t.topics.topic, name: (m) => m.topic, link: props.recorded ? (m) => historyOf(m.topic) : undefined },
	{ id: 'payload', head: t.client.payload, name: summarize, from: 'm' },
]
</script>

<template>
	<div v-if="shown" class="body">
		<Payload :raw="shown.raw" :size="shown.size" :decoded="shown.decoded">
			<Name :text="shown.topic" whole /> <Badge>QoS {{ shown.qos }}</Badge> <Badge v-if="shown.retain">{{ t.mqtt.retained }}</Badge>
			<span v-if="recorded" class="quiet small end">{{ t.streams.offset }} {{ shown.number }}<template v-if="shown.from"> · <Name :text="shown.from" whole /></template></span>
			<button v-else-if="pinned" type="button" class="plain end" @click="pinned = undefined">{{ t.topics.follow }}</button>
		</Payload>
	</div>
	<Table :label="t.mqtt.messages" :columns="columns" :rows="lines" :by="(m) => String(m.number)" :chosen="shown ? String(shown.number) : ''" :none="none" icon="inbox" limited>
		<template #at="{ row }">
			<button type="button" class="plain when" @click="pinned = row">
				<template v-if="row.way"><Icon :name="row.way === 'in' ? 'down' : 'up'" /><span class="unseen">{{ t.mqtt[row.way] }}</span></template>{{ clock(row.at) }}
			</button>
		</template>
	</Table>
</template>

<style>
button.plain.when { margin: -2px -7px; font-weight: 400; }
</style>
