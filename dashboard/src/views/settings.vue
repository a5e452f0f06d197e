<script setup lang="ts">
// The settings of one node with their origins. Those that can change at runtime can be edited and reset.
import { computed } from 'vue'
import { withPending } from '../actions'
import { lacewing, unwrap } from '../api'
import { chosenNode, cluster, runningNodes } from '../cluster'
import { ask } from '../feedback'
import { count, plain } from '../format'
import { can } from '../login'
import NodeSelect from '../parts/NodeSelect.vue'
import { poll } from '../poll'
import { parameter, refine, to } from '../route'
import { fetchSettings, written, type Setting } from '../settings/entries'
import { listenerOf } from '../settings/listeners'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Key from '../ui/Key.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import SearchBox from '../ui/SearchBox.vue'
import Table, { type Column } from '../ui/Table.vue'
import { normalize } from '../units'

const s = t.settings
type Group = keyof typeof s.groups
const node = chosenNode()
const q = parameter('q', '')
const group = parameter<Group>('group', 'mqtt', Object.keys(s.groups))
const { data, error, refresh } = poll(async (signal) => (node.value ? (await fetchSettings(node.value, signal)).filter((row) => row.key !== row.pattern) : undefined), 30, [node])

const atRuntime = (row: Setting) => ['cluster', 'node', 'plugin'].includes(row.origin)
const isImported = (row: Setting) => row.source === 'imported'
const prefixes: [RegExp, Group][] = [[/^(mqtt\.(?!sn\.)|acl_|broker\.|retainer\.)/, 'mqtt'], [/^zone\./, 'zones'], [/^listener\./, 'listeners'], [/^(cluster|store)\./, 'cluster'], [/^(management|dashboard|audit)\./, 'management']]
function belongs(row: Setting, to: Group): boolean {
	if (to === 'changed') return row.origin !== 'default'
	if (to === 'runtime') return atRuntime(row)
	return to === (prefixes.find(([pattern]) => pattern.test(row.key))?.[1] ?? (row.plugin ? 'plugins' : 'node'))
}
const found = computed(() => {
	const words = q.value.toLowerCase().split(/\s+/).filter(Boolean)
	const has = (row: Setting) => words.every((word) => `${row.key} ${written(row)} ${row.description}`.toLowerCase().includes(word))
	return data.value?.filter((row) => (words.length ? has(row) : belongs(row, group.value)))
})
const conflicts = computed(() => data.value?.filter((row) => row.overridden !== undefined).length)

const changed = () => Promise.all([refresh(), cluster().setup.refresh()])
/** Returns a warning if someone else has changed a setting since the row was read. */
async function findChange(row: Setting) {
	const current = (await fetchSettings(node.value)).find(({ key }) => key === row.key) ?? row
	return (written(current) !== written(row) || current.origin !== row.origin) && s.changed_meanwhile(written(current))
}
const edit = (row: Setting) =>
	ask({
		title: row.key,
		text: row.description,
		action: t.common.save,
		fields: {
			value: { label: s.value, type: row.type, choices: row.choices, value: written(row), mono: true, hint: row.default && s.default(normalize(row.type, row.default)), blame: new RegExp(row.key) },
			scope: { label: s.scope, choices: { '': t.history.every_node, [node.value]: s.here(node.value) }, value: row.origin === 'node' ? node.value : '', disabled: runningNodes().length < 2 },
		},
		async warn({ scope }) {
			const [change, overrides] = await Promise.all([findChange(row), unwrap(lacewing.GET('/overrides'))])
			const own = scope ? [] : overrides.items.filter((o) => o.key === row.key && o.scope === 'node').map((o) => o.node)
			return [change, own.length > 0 && s.replaces_own(own.join(', '))].filter(Boolean).join(' ')
		},
		async run({ value, scope }) {
			const text = atRuntime(row) && value === written(row) ? (row.stated ?? value) : value // the form rounds numbers and changes units
			const result = await unwrap(lacewing.PATCH('/overrides', { body: { node: scope || undefined, set: { [row.key]: text } } }))
			await changed()
			return withPending(s.changed(row.key), result)
		},
	})
const reset = (row: Setting) =>
	ask({
		title: s.reset_title(row.key),
		text: isImported(row) ? s.reset_imported : row.origin === 'node' ? s.reset_node_means : row.overridden === undefined ? s.reset_means : s.reset_to(normalize(row.type, row.overridden)),
		action: s.reset,
		warn: () => findChange(row),
		async run() {
			const result = await unwrap(lacewing.DELETE('/overrides', { params: { query: { key: row.key, node: row.origin === 'node' ? node.value : undefined } } }))
			await changed()
			return withPending(s.changed(row.key), result)
		},
	})

const columns: Column<Setting>[] = [
	{ id: 'key', head: s.key, wraps: true },
	{ id: 'value', head: s.value, wraps: true },
	{ id: 'origin', head: s.origin, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.settings" :about="t.about.settings" :error="error">
		<template #actions><NodeSelect v-model="node" /></template>
		<Notice v-if="conflicts" tone="warning">
			{{ s.conflicts(conflicts) }}
			<template #actions><button type="button" class="plain" @click="refine({ group: 'runtime', q: undefined })">{{ t.common.view }}</button></template>
		</Notice>
		<div class="tabs" role="group" :aria-label="s.which">
			<button v-for="(text, id) in s.groups" :key="id" type="button" :aria-pressed="!q && group === id" @click="refine({ group: id, q: undefined })">{{ text }}</button>
		</div>
		<Card class="settings" flush>
			<template #head><SearchBox v-model="q" :label="s.search" /></template>
			<template #actions><span v-if="found" class="quiet" role="status">{{ s.found(found.length, count(found.length)) }}</span></template>
			<Table :label="t.menu.settings" :columns="columns" :rows="found" :by="(r) => r.key" :none="q ? s.no_match : s.none" icon="settings">
				<template #key="{ row }">
					<b><Key class="mono" :text="row.key" /></b>
					<p class="quiet small m" lang="en">{{ row.description }}</p>
				</template>
				<template #value="{ row }">
					<Name :text="written(row) || undefined" whole />
					<p v-if="row.translated_from" class="quiet small">{{ s.translated(plain(row.translated_from)) }}</p>
					<p v-if="row.result" class="quiet small">{{ s.results[row.result] ?? s.result(normalize(row.type, row.result)) }}</p>
					<p v-if="row.follows" class="quiet small">{{ s.follows(row.follows) }}</p>
					<p v-if="row.overridden !== undefined" class="warning small">{{ s.overrides(normalize(row.type, row.overridden)) }}</p>
					<p v-if="row.pending !== undefined" class="warning small">{{ s.pending(normalize(row.type, row.pending)) }}</p>
				</template>
				<template #origin="{ row }">
					<span v-if="row.origin === 'default'" class="quiet">{{ s.origins.default }}</span>
					<Badge v-else :class="{ info: atRuntime(row) }" :title="row.source">{{ isImported(row) ? s.origins.imported : (s.origins[row.origin] ?? row.origin) }}</Badge>
				</template>
				<template v-if="can('admin')" #actions="{ row }">
					<!-- A listener is changed only in its form, which asks before it disconnects clients. -->
					<button v-if="atRuntime(row) && !listenerOf(row.key)" type="button" class="plain" @click="reset(row)">{{ s.reset }}</button>
					<a v-if="listenerOf(row.key)" class="button plain" :href="to('listener', listenerOf(row.key), { node })">{{ t.common.edit }}</a>
					<button v-else-if="row.app || (row.hot && !row.plugin)" type="button" class="plain" @click="edit(row)">{{ t.common.edit }}</button>
					<a v-else-if="row.plugin" class="button plain" :href="to('plugins', row.plugin, { node })">{{ t.common.edit }}</a>
					<span v-else class="quiet small cold" :title="s.cold">{{ s.file_only }}</span>
				</template>
			</Table>
		</Card>
	</Page>
</template>

<style>
.settings td b { font-weight: 550; }
.settings .cold { padding-inline: 7px; line-height: 24px; white-space: nowrap; }
@media (max-width: 639px) { .settings td:first-child { width: 45%; } }
@media (min-width: 640px) {
	.settings td:first-child { width: 55%; max-width: none; }
	.settings td:nth-child(2) { width: 22%; }
}
</style>
