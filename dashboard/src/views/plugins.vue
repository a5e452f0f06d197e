<script setup lang="ts">
// The plugins on all nodes: their status, health and settings.
import { computed } from 'vue'
import { unwrap, lacewing, node, v3 } from '../api'
import { count, plain, since } from '../format'
import type { components } from '../gen/node'
import Name from '../parts/Name.vue'
import PluginSettings from '../parts/PluginSettings.vue'
import Table, { type Column } from '../parts/Table.vue'
import { poll } from '../poll'
import { route, to } from '../route'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const p = t.plugins
type Row = components['schemas']['BuiltPlugin'] & { on: string[]; off: string[] }

const { data, error, refresh } = poll(async (signal) => {
	const [built, nodes] = await Promise.all([unwrap(node.GET('/plugins', { signal })), unwrap(lacewing.GET('/nodes', { signal }))])
	return built.map((plugin): Row => {
		const where = (active: boolean) => nodes.items.filter(({ plugins }) => plugins?.includes(plugin.name) === active).map((of) => of.node)
		return { ...plugin, on: where(true), off: where(false) }
	})
}, 10)
const rows = computed(() => data.value?.toSorted((a, b) => Number(!!b.away) - Number(!!a.away) || Number(b.active) - Number(a.active) || a.name.localeCompare(b.name)))
const chosen = computed(() => data.value?.find(({ name }) => name === route.value.id))

/** Loads or unloads a plugin on every node where it is not yet in that state. */
async function turn(row: Row, load: boolean) {
	const text = [load ? p.load_means : p.unload_means, !load && row.auth_order && p.unload_authenticator, !load && (p.warnings as Record<string, string>)[row.name]].filter(Boolean).join(' ')
	if ((await confirmAction({ title: (load ? p.load_title : p.unload_title)(plain(row.name)), text, action: load ? p.load : p.unload })) === undefined) return
	await attempt(async () => {
		for (const name of load ? row.off : row.on) {
			const params = { params: { path: { node: name, plugin: row.name } } }
			await unwrap(load ? v3.PUT('/nodes/{node}/plugins/{plugin}/load', params) : v3.PUT('/nodes/{node}/plugins/{plugin}/unload', params))
		}
		return (load ? p.loaded : p.unloaded)(plain(row.name))
	})
	refresh()
}

const columns: Column<Row>[] = [
	{ id: 'name', head: p.plugin },
	{ id: 'state', head: t.clients.state },
	{ id: 'health', head: p.health, wraps: true },
	{ id: 'auth_order', head: p.order, about: p.about_order, text: (r) => (r.auth_order ? String(r.auth_order) : ''), numeric: true, from: 'm' },
	{ id: 'description', head: p.what, text: (r) => r.description, from: 'l' },
	{ id: 'do', head: '', numeric: true },
]
</script>

<template>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<template v-if="route.id">
		<div class="bar">
			<h1><a :href="to('plugins')">{{ t.menu.plugins }}</a> <span class="quiet">/</span> <Name :text="route.id" whole /></h1>
			<span v-if="chosen" class="quiet">{{ chosen.description }}</span>
		</div>
		<p v-for="need in chosen?.away" :key="need.what" class="critical">■ {{ p.problem(need.title ?? need.what, since(need.since)) }} {{ need.why }}</p>
		<PluginSettings :plugin="route.id" />
	</template>
	<template v-else>
		<h1 class="unseen">{{ t.menu.plugins }}</h1>
		<Table :label="t.menu.plugins" :columns="columns" :rows="rows" :by="(r) => r.name">
			<template #name="{ row }"><a :href="to('plugins', row.name)"><Name :text="row.name" /></a></template>
			<template #state="{ row }">
				<span v-if="row.on.length && row.off.length" class="warning" :title="row.off.join(', ')">▲ {{ p.some(count(row.on.length), count(row.on.length + row.off.length)) }}</span>
				<template v-else-if="row.on.length || row.active">✓ {{ p.on }}</template>
				<span v-else class="quiet">○ {{ p.off }}</span>
			</template>
			<template #health="{ row }">
				<span v-for="need in row.away" :key="need.what" class="critical">■ {{ p.problem(need.title ?? need.what, since(need.since)) }} <span class="quiet">{{ need.why }}</span></span>
			</template>
			<template #do="{ row }">
				<button v-if="row.off.length" type="button" class="plain" @click="turn(row, true)">{{ p.load }} …</button>
				<button v-if="row.on.length" type="button" class="plain" @click="turn(row, false)">{{ p.unload }} …</button>
			</template>
		</Table>
	</template>
</template>
