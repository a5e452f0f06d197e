<script setup lang="ts">
// The settings of a plugin as one node has them. Saving sends only the changed keys, to all nodes or to that one.
import { computed, ref, shallowRef } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { runningNodes } from '../cluster'
import { ask, useTask } from '../feedback'
import { millis } from '../format'
import { can } from '../login'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import { entryOf, fetchSettings, written, type Entry, type Setting, type Values } from './entries'
import SettingsForm from './SettingsForm.vue'

const props = defineProps<{
	plugin: string
	node: string
	main?: string[]
	/** Keys that the default slot edits, and that the form therefore leaves out. */
	hidden?: RegExp
	action?: string
	/** Runs after saving. */
	after?: () => Promise<unknown>
}>()
defineSlots<{ default?(props: { values: Values; update: (values: Values) => void }): unknown }>()

const settings = shallowRef<Setting[]>()
const saved = ref<Values>({})
const values = ref<Values>({})
const entries = computed((): Entry[] => settings.value!.filter(({ key }) => !props.hidden?.test(key)).map(entryOf))
const scope = ref('')

async function load() {
	settings.value = (await fetchSettings(props.node)).filter((s) => s.plugin === props.plugin)
	saved.value = Object.fromEntries(settings.value.filter((s) => s.origin !== 'default').map((s) => [s.key, written(s)]))
	values.value = { ...saved.value }
}
const loading = useTask()
loading.run(load)

const change = computed(() => ({
	set: Object.fromEntries(Object.entries(values.value).filter(([key, value]) => value !== saved.value[key])),
	// A user who writes a query has a schema of their own, which EMQ's other sample queries would not match.
	drop_samples: Object.entries(values.value).some(([key, value]) => value !== '' && /\.auth_(query|cmd|req)$/.test(key)),
	unset: Object.keys(saved.value).filter((key) => !(key in values.value)),
}))
const changes = computed(() => Object.keys(change.value.set).length + change.value.unset.length)

const { busy, error, run } = useTask()
const save = () =>
	run(async () => {
		if (changes.value) await unwrap(lacewing.PATCH('/plugins/{name}/settings', { params: { path: { name: props.plugin } }, body: { ...change.value, node: scope.value || undefined } }))
		await load()
		await props.after?.()
		return t.common.saved
	})

const stored = computed(() => settings.value?.some((s) => ['cluster', 'plugin', 'node'].includes(s.origin)))
const useFile = () =>
	ask({
		title: t.plugins.to_file_title,
		text: t.plugins.to_file_means,
		action: t.plugins.to_file,
		danger: true,
		run: () => unwrap(lacewing.DELETE('/overrides', { params: { query: { plugin: props.plugin } } })).then(load).then(() => t.common.saved),
	})

// The connection test uses the first server in the form, saved or not.
const ports: Values = { http: '80', https: '443', ldap: '389', ldaps: '636', emqx_auth_pgsql: '5432', emqx_auth_mysql: '3306', emqx_auth_redis: '6379', emqx_auth_mongo: '27017' }
const current = (key: RegExp) => entries.value.filter((entry) => key.test(entry.key)).map((entry) => values.value[entry.key] ?? entry.default).find(Boolean)
const server = computed(() => {
	const text = settings.value && current(/^auth\.\w+\.servers?$|\.auth_req$|\.api\.url$/)?.split(',')[0]!.trim()
	const [, scheme = props.plugin, host, port] = /^(?:(\w+):\/\/)?(?:[^/]*@)?(\[.+?\]|[^/:]+)(?::(\d+))?/.exec(text ?? '') ?? []
	return host && (/^\d+$/.test(host) ? `127.0.0.1:${host}` : `${host}:${port ?? ports[scheme] ?? current(/\.port$/)}`)
})
const tested = shallowRef<{ address: string; items: Schemas['Reachability'][] }>()
const test = () =>
	run(async () => {
		const address = server.value!
		tested.value = undefined
		tested.value = { address, ...(await unwrap(lacewing.POST('/connection-test', { body: { address } }))) }
	})
</script>

<template>
	<Card v-if="!settings?.length" flush><Empty :text="loading.error.value || (settings ? t.plugins.no_settings : t.common.loading)" /></Card>
	<SettingsForm v-else v-model="values" :entries="entries" :main="main" :error="error" :disabled="!can('admin')" :busy="busy || !(changes || after)" :action="action ?? t.common.save" @submit="save">
		<slot :values="values" :update="(next) => (values = next)" />
		<template #result>
			<Notice v-if="tested && tested.address === server" :tone="tested.items.some((r) => r.error) ? 'critical' : 'good'">
				{{ tested.items.some((r) => r.error) ? t.plugins.unreachable(tested.address) : t.plugins.reachable(tested.address) }}
				<p v-for="r in tested.items" :key="r.node" class="quiet small">{{ r.node }}: {{ r.error ?? millis(r.milliseconds) }}</p>
			</Notice>
		</template>
		<template #buttons>
			<button v-if="stored" type="button" class="plain" @click="useFile">{{ t.plugins.to_file }}</button>
			<button v-if="server" type="button" :disabled="busy" @click="test">{{ t.common.test_connection }}</button>
			<select v-if="runningNodes().length > 1" v-model="scope" :aria-label="t.settings.scope">
				<option value="">{{ t.history.every_node }}</option>
				<option :value="node">{{ t.settings.here(node) }}</option>
			</select>
		</template>
	</SettingsForm>
</template>
