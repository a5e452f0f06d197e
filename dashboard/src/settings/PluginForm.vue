<script setup lang="ts">
// The settings of a plugin as one node has them. Saving sends only the changed keys, to all nodes or to that one.
import { computed, ref, shallowRef } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { runningNodes } from '../cluster'
import { useDraft } from '../drafts'
import { ask, showToast, useTask } from '../feedback'
import { can } from '../login'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import { entryOf, fetchSettings, written, type Entry, type Setting, type Values } from './entries'
import { findProblem, offerForce, testPlugin } from './plugins'
import PluginTest from './PluginTest.vue'
import SettingsForm from './SettingsForm.vue'

const props = defineProps<{
	plugin: string
	node: string
	main?: string[]
	/** Keys that the default slot edits, and that the form therefore leaves out. */
	hidden?: RegExp
	testable?: boolean
	/** Whether any node runs the plugin. */
	running?: boolean
	/** Returns a consequence of a change that the user has to confirm, if it has one. */
	caution?: (before: Values, after: Values) => string | undefined
	/** Makes the main button start the plugin after saving, on the nodes that were saved to. */
	start?: { label: string; run: (node?: string) => Promise<unknown> }
}>()
defineSlots<{ default?(props: { values: Values; update: (values: Values) => void }): unknown }>()

const settings = shallowRef<Setting[]>()
const saved = ref<Values>({})
const values = ref<Values>({})
const scope = ref('')
let etags: Values = {}

// A user who writes a query has a schema of their own, which EMQ's other sample queries would not match.
const dropsSamples = computed(() => !props.running && Object.entries(values.value).some(([key, value]) => value !== '' && /\.auth_(query|cmd|req)$/.test(key)))
const isSample = ({ key, origin }: Setting) => origin === 'default' && /\.(super|acl)_(query|cmd|req|req\.method)$/.test(key)
const isOwnAPI = ({ key, origin }: Setting) => origin === 'default' && key === 'web.hook.api.url' && !props.running // EMQ's default is the broker's own port
const entries = computed(() => settings.value!.filter(({ key }) => !props.hidden?.test(key)).map((s): Entry => ((dropsSamples.value && isSample(s)) || isOwnAPI(s) ? { ...entryOf(s), default: '' } : entryOf(s))))

const valuesOf = (all: Setting[]): Values => Object.fromEntries(all.filter((s) => s.origin !== 'default').map((s) => [s.key, written(s)]))

async function load() {
	const described = await unwrap(lacewing.GET('/nodes/{node}/settings', { params: { path: { node: props.node } } }))
	etags = described.etags ?? {}
	settings.value = described.items.filter((s) => s.plugin === props.plugin)
	saved.value = valuesOf(settings.value)
	values.value = { ...saved.value }
}
const loading = useTask()
loading.run(load)

const change = computed(() => ({
	set: Object.fromEntries(Object.entries(values.value).filter(([key, value]) => value !== saved.value[key])),
	unset: Object.keys(saved.value).filter((key) => !(key in values.value)),
	drop_samples: dropsSamples.value,
	node: scope.value || undefined,
}))
const edited = computed(() => [...Object.keys(change.value.set), ...change.value.unset])
useDraft(() => edited.value.length > 0)

/** Stores the edited keys, and resolves to false if the user decides against that. */
async function store() {
	const caution = props.caution?.(saved.value, values.value)
	if (caution && !(await ask({ title: t.plugins.confirm_title, text: caution, action: t.common.save, danger: true, run: async () => {} }))) return false
	const body = { ...change.value, store_all: true, base_etags: Object.fromEntries(edited.value.map((key) => [key, etags[key] ?? ''])) }
	const send = (force?: boolean) => unwrap(lacewing.PATCH('/plugins/{name}/settings', { params: { path: { name: props.plugin } }, body: { ...body, force } })).then(load)
	const problem = props.running && props.testable && (await findProblem(props.plugin, change.value))
	if (!problem) return offerForce(t.plugins.save_anyway, send)
	return ask({ title: t.plugins.save_title, text: problem.text, action: t.plugins.save_anyway, danger: true, run: () => send(problem.force) })
}

const { busy, error, run } = useTask()
const save = (start?: typeof props.start) =>
	run(async () => {
		if (edited.value.length) {
			if (!(await store())) return
			showToast(t.common.saved)
		}
		await start?.run(change.value.node)
	})

const stored = computed(() => settings.value?.some((s) => ['cluster', 'plugin', 'node'].includes(s.origin)))
/** Returns what the user has to confirm before the nodes return to their files, which can differ. */
async function cautionForFiles() {
	if (!props.caution) return undefined
	const { items } = await unwrap(lacewing.GET('/overrides'))
	for (const name of new Set(items.map(({ node }) => node))) {
		const now = valuesOf((await fetchSettings(name)).filter(({ plugin }) => plugin === props.plugin))
		const after = { ...now }
		for (const { key, file_value, file_source } of items.filter(({ node }) => node === name)) {
			if (file_source) after[key] = file_value
			else delete after[key]
		}
		const caution = props.caution(now, after)
		if (caution) return caution
	}
	return undefined
}
const useFile = () =>
	ask({
		title: t.plugins.to_file_title,
		text: t.plugins.to_file_means,
		action: t.plugins.to_file,
		danger: true,
		warn: cautionForFiles,
		run: () => unwrap(lacewing.DELETE('/overrides', { params: { query: { plugin: props.plugin } } })).then(load).then(() => t.common.saved),
	})

// A result is shown only while the form has the values that were tested.
const tested = shallowRef<{ change: typeof change.value; result: Schemas['PluginTestResult'] }>()
const test = () =>
	run(async () => {
		tested.value = undefined
		tested.value = { change: change.value, result: await testPlugin(props.plugin, change.value) }
	})
</script>

<template>
	<Card v-if="!settings?.length" flush>
		<Empty :text="loading.error.value || (settings ? t.plugins.no_settings : t.common.loading)">
			<button v-if="settings && start && can('admin')" type="button" class="primary" @click="save(start)">{{ t.plugins.load }}</button>
		</Empty>
	</Card>
	<SettingsForm v-else v-model="values" :entries="entries" :main="main" :error="error" :disabled="!can('admin')" :busy="busy || !(edited.length || start)" :action="start?.label ?? t.common.save" @submit="save(start)">
		<slot :values="values" :update="(next) => (values = next)" />
		<template #result><PluginTest v-if="tested?.change === change" :result="tested.result" /></template>
		<template #buttons>
			<button v-if="stored" type="button" class="plain" @click="useFile">{{ t.plugins.to_file }}</button>
			<button v-if="testable" type="button" :disabled="busy" @click="test">{{ t.common.test_connection }}</button>
			<select v-if="runningNodes().length > 1" v-model="scope" :aria-label="t.settings.scope">
				<option value="">{{ t.history.every_node }}</option>
				<option :value="node">{{ t.settings.here(node) }}</option>
			</select>
			<button v-if="start" type="button" :disabled="busy || !edited.length" @click="save()">{{ t.common.save }}</button>
		</template>
	</SettingsForm>
</template>
