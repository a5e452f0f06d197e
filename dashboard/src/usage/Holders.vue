<script setup lang="ts">
// The largest groups and holders of one resource on one node.
import type { Schemas } from '../api'
import { binaryBytes, count } from '../format'
import { route, to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Name from '../ui/Name.vue'
import Table, { type Column } from '../ui/Table.vue'

type Holder = Schemas['Holder']
defineProps<{ node: string; usage: Schemas['ResourceUsage'] }>()
const u = t.usage

const groupName = (kind: Schemas['HolderGroupKind'], name: string) => (name ? `${u.group_kinds[kind]} ${name}` : u.group_kinds[kind])

/** Returns the link to the view in which a holder can be inspected or removed. */
function link({ kind, name }: Holder): string {
	if (kind === 'delayed') return to('usage', '', { ...route.value.query, filter: undefined, publisher: name })
	if (kind === 'client' || kind === 'stream') return to(kind, name)
	return to(kind === 'retained' ? 'topics' : kind === 'node' ? 'nodes' : 'connectors')
}

const groups: Column<Schemas['HolderGroup']>[] = [
	{ id: 'group', head: u.group, name: (g) => groupName(g.kind, g.name) },
	{ id: 'holders', head: u.holder_count, text: (g) => count(g.holders), numeric: true },
	{ id: 'bytes', head: u.size, text: (g) => binaryBytes(g.bytes), numeric: true },
]
const holders: Column<Holder>[] = [
	{ id: 'holder', head: u.holder, about: u.limited_about },
	{ id: 'kind', head: u.kind, text: (h) => u.kinds[h.kind] },
	{ id: 'group', head: u.group, name: (h) => groupName(h.group_kind, h.group), from: 'l' },
	{ id: 'messages', head: t.mqtt.messages, text: (h) => count(h.messages), numeric: true, from: 'm' },
	{ id: 'bytes', head: u.size, text: (h) => binaryBytes(h.bytes), numeric: true },
]
</script>

<template>
	<Card :title="node" flush>
		<template #actions>
			<span class="quiet">{{ usage.capacity ? u.used_of(binaryBytes(usage.used), binaryBytes(usage.capacity)) : u.used(binaryBytes(usage.used)) }}</span>
		</template>
		<Table v-if="usage.groups.length" :label="`${u.groups}: ${node}`" :columns="groups" :rows="usage.groups" :by="(g) => g.kind + '\n' + g.name" limited />
		<Table :label="`${u.holders}: ${node}`" :columns="holders" :rows="usage.holders" :by="(h) => [h.kind, h.group, h.name].join('\n')" :none="u.none" icon="disk" limited>
			<template #holder="{ row }">
				<a v-if="row.name" :href="link(row)"><Name :text="row.name" /></a> <Badge v-if="row.limited" tone="warning">{{ u.limited }}</Badge>
			</template>
		</Table>
	</Card>
</template>
