<script setup lang="ts">
// The settings form of a plugin. Saving applies to all nodes; a running plugin picks the settings up when it restarts.
import { computed, ref, shallowRef } from 'vue'
import { unwrap, node, v3 } from '../api'
import { t } from '../texts'
import Name from './Name.vue'

const props = defineProps<{ plugin: string }>()
const p = t.plugins
type Setting = { key: string; value: string; desc: string; required: boolean }

const nodes = shallowRef<{ node: string; active: boolean }[]>([])
const settings = shallowRef<Setting[]>()
const about = shallowRef(new Map<string, string>())
const values = ref<Record<string, string>>({})
const status = ref({ text: '', bad: false })
const changed = computed(() => settings.value?.filter(({ key, value }) => values.value[key] !== value) ?? [])

async function load() {
	try {
		const all = await unwrap(v3.GET('/plugins'))
		nodes.value = all.map((of) => ({ node: of.node, active: of.plugins.some(({ name, active }) => name === props.plugin && active) }))
		const first = nodes.value.find(({ active }) => active) ?? nodes.value[0]!
		settings.value = await unwrap(v3.GET('/nodes/{node}/plugin_configs/{plugin}', { params: { path: { node: first.node, plugin: props.plugin } } }))
		values.value = Object.fromEntries(settings.value.map(({ key, value }) => [key, value]))
		about.value = new Map((await unwrap(node.GET('/configs'))).map((row) => [row.key, row.about ?? '']))
	} catch (fault) {
		status.value = { text: (fault as Error).message, bad: true }
	}
}
load()

async function save() {
	try {
		for (const of of nodes.value) {
			await unwrap(v3.PUT('/nodes/{node}/plugin_configs/{plugin}', { params: { path: { node: of.node, plugin: props.plugin } }, body: values.value }))
		}
		status.value = { text: p.saved, bad: false }
		await load()
	} catch (fault) {
		status.value = { text: (fault as Error).message, bad: true }
	}
}
</script>

<template>
	<form v-if="settings?.length" @submit.prevent="save">
		<dl class="settings">
			<template v-for="s in settings" :key="s.key">
				<dt><label :for="s.key"><Name :text="s.key" /></label></dt>
				<dd>
					<input :id="s.key" v-model="values[s.key]" spellcheck="false" autocapitalize="none" autocomplete="off" />
					<p class="quiet">
						<span v-if="values[s.key] !== s.value" class="warning">▲ {{ p.changed }} </span>
						{{ s.desc || about.get(s.key) }}
					</p>
				</dd>
			</template>
		</dl>
		<p class="bar keep">
			<button class="main" :disabled="!changed.length">{{ p.save }}</button>
			<span role="status" :class="{ critical: status.bad }">{{ status.bad ? '■ ' : '' }}{{ status.text }}</span>
		</p>
	</form>
	<p v-else-if="settings" class="quiet">{{ p.no_settings }}</p>
	<p v-else :class="status.bad ? 'critical' : 'quiet'">{{ status.text || t.common.loading }}</p>
</template>

<style>
.settings { gap: 6px 16px; }
.settings dd { display: grid; grid-template-columns: minmax(0, 44ch) minmax(0, 1fr); gap: 2px 14px; align-items: center; }
.settings input { width: 100%; font: 12px/20px var(--mono); }
.settings dt { overflow-wrap: anywhere; padding-top: 4px; }
.keep { position: sticky; bottom: 0; background: var(--page); padding: 8px 0; margin: 0; }
@media (max-width: 899px) { .settings, .settings dd { grid-template-columns: minmax(0, 1fr); gap: 2px; } }
</style>
