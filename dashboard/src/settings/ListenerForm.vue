<script setup lang="ts">
// The settings of a new or existing MQTT listener. Each change is tried in a dry run first, which counts the clients that
// it would disconnect.
import { computed, ref } from 'vue'
import { withPending } from '../actions'
import type { Schemas } from '../api'
import { cluster } from '../cluster'
import { useDraft } from '../drafts'
import { ask, useTask } from '../feedback'
import { count } from '../format'
import { proceed, route, to } from '../route'
import { t } from '../texts'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import type { Setting, Values } from './entries'
import { changeOf, checkChange, editedFields, entriesOf, fetchListenerSettings, keyOf, listenerOf, nameOf, RuntimeValues, sendChange, valuesOf, type Change } from './listeners'
import SettingsForm from './SettingsForm.vue'

const { existing, node, byNode, overrides, zones } = defineProps<{
	/** The ID of the listener, or empty for a new one. */
	existing: string
	/** The node whose values the form shows. */
	node: string
	byNode: Map<string, Setting[]>
	overrides: Schemas['Override'][]
	zones: string[]
}>()
const l = t.listener
const main = ['address', 'certfile', 'keyfile', 'mqtt_path', 'zone', 'max_connections']
const settings = byNode.get(node)!
const nodes = [...byNode.keys()].sort()

const type = ref('tcp')
const name = ref('')
const id = computed(() => existing || `${type.value}.${name.value}`)
const title = computed(() => nameOf(id.value))
const entries = computed(() => entriesOf(settings, existing || `${type.value}.$name`, zones))
const saved = valuesOf(settings, existing)
const values = ref<Values>({ ...saved })
const edited = computed(() => editedFields(entries.value, saved, values.value))
useDraft(() => edited.value.length > 0 || name.value !== '')

// Only edited keys are sent, so a node that lacks the listener would open it without its other settings.
const valuesOn = (other: string) => valuesOf(byNode.get(other)!, existing)
const allowsAllNodes = !existing || nodes.every((other) => valuesOn(other).address)
const differing = nodes.filter((other) => editedFields(entries.value, saved, valuesOn(other)).length > 0)
const hasNodeValues = settings.some(({ key, origin }) => listenerOf(key) === existing && origin === 'node')
const isCluster = computed(() => cluster().nodes.data.value?.items.length !== 1)
const chosenScope = ref(allowsAllNodes && !hasNodeValues ? '' : node)
const scope = computed(() => (isCluster.value ? chosenScope.value : ''))
const scopes: Values = allowsAllNodes ? { '': t.history.every_node } : {}
for (const one of existing ? [node] : nodes) scopes[one] = t.settings.here(one)
const where = computed(() => scope.value || (isCluster.value ? l.all_nodes : node))

const runtime = computed(() => new RuntimeValues(overrides, id.value, scope.value))
const fileAddresses = computed(() => runtime.value.fileValues('address'))
const fileAddress = computed(() => fileAddresses.value.find((row) => row.node === node && row.file_value !== 'off')?.file_value)
const isRemovable = computed(() => fileAddresses.value.length > 0 && fileAddresses.value.every((row) => !row.file_value))

const { busy, error, run } = useTask()
const isNameError = computed(() => [t.common.name_rule, l.exists].includes(error.value))
const formError = computed(() => (isNameError.value ? '' : error.value.replace(/^listener\.\w+\.[\w-]+: /gim, 'address: ')))

const inScope = (change: Change): Change => ({ ...change, node: scope.value || undefined })

/** Applies a change, returns to the list, and resolves to the text of the toast. */
async function apply(change: Change, done: string) {
	const result = await sendChange(inScope(change))
	cluster().setup.refresh()
	const isStillShown = route.value.view === 'listener' && route.value.id === existing
	if (isStillShown) proceed(to('listeners'))
	return withPending(done, result) // a warning counts the disconnected clients
}

/** Applies a change. It asks first if clients would be disconnected, if a node warns, or if the question has a text of its own. */
async function confirmAndApply(change: Change, done: string, question: { title: string; action?: string; text?: string }) {
	const { clients, warnings } = await checkChange(inScope(change))
	if (!clients && !warnings.length && !question.text) return apply(change, done)
	const effect = clients ? l.disconnects(clients, count(clients)) : l.disconnects_nobody
	const explanation = question.text ?? (clients ? l.reconnect : '')
	const text = [...warnings, effect, explanation].join(' ').trim()
	const action = question.action ?? (clients ? l.save_and_disconnect : t.common.save)
	await ask({ title: question.title, action, text, danger: true, run: () => apply(change, done) })
}

/** Throws if saving would overwrite a listener or a value that the form has not shown. */
async function checkUnchanged() {
	for (const [other, rows] of await fetchListenerSettings(undefined, scope.value || node)) {
		if (scope.value && other !== scope.value) continue
		const now = valuesOf(rows, id.value)
		if (!existing && now.address) throw new Error(l.exists)
		const isChanged = (field: string) => now[field] !== valuesOn(other)[field]
		if (existing && byNode.has(other) && edited.value.some(isChanged)) throw new Error(t.common.changed_elsewhere)
	}
}

const save = () =>
	run(async () => {
		if (!existing && !/^[\w-]+$/.test(name.value)) throw new Error(t.common.name_rule)
		if (!values.value.address?.trim()) throw new Error(`address: ${t.common.required}`)
		await checkUnchanged()
		const change = changeOf(id.value, entries.value, saved, values.value, runtime.value)
		return confirmAndApply(change, l.saved(title.value), { title: l.save_title(title.value, where.value) })
	})

// Turning a listener off replaces its address, so only the browser can offer it again.
const lastAddressKey = `lacewing.address ${location.pathname} ${node} ${existing}`

const turnOff = () =>
	run(() => {
		const change = { set: { [keyOf(existing, 'address')]: 'off' } }
		localStorage.setItem(lastAddressKey, saved.address!)
		return confirmAndApply(change, l.turned_off(title.value), { title: l.off_title(title.value, where.value), action: l.turn_off, text: l.off_means(saved.address!) })
	})

async function turnOn() {
	const question = { title: l.on_title(title.value, where.value), action: l.turn_on }
	let warned: Change | undefined // a change that needs a second question
	await ask({
		...question,
		fields: { address: { label: t.fields.address!, value: fileAddress.value ?? localStorage.getItem(lastAddressKey) ?? '', hint: l.address_about, required: true, mono: true, check: (text) => text.trim() === 'off' && l.address_about } },
		async run({ address }) {
			// Unsetting lets each node return to the address in its own file.
			const key = keyOf(existing, 'address')
			const change = address === fileAddress.value ? { unset: [key] } : { set: { [key]: address } }
			const { clients, warnings } = await checkChange(inScope(change)) // the listener may be open on another node
			if (clients) throw new Error(l.open_elsewhere)
			if (!warnings.length) return apply(change, l.turned_on(title.value))
			warned = change
		},
	})
	await run(async () => warned && confirmAndApply(warned, l.turned_on(title.value), question))
}

const unsetAll = (): Change => ({ unset: [...new Set(runtime.value.removable().map(({ key }) => key))] })
const remove = () => run(() => confirmAndApply(unsetAll(), l.removed(title.value), { title: l.remove_title(title.value, where.value), action: t.common.remove, text: l.remove_means }))
const reset = () => run(() => confirmAndApply(unsetAll(), l.was_reset(title.value), { title: l.reset_title(title.value, where.value), action: t.settings.reset, text: scope.value ? l.reset_node_means : l.reset_means }))
</script>

<template>
	<Notice v-if="!scope && differing.length" tone="warning">{{ l.differs(differing.join(', ')) }}</Notice>
	<SettingsForm v-model="values" :entries="entries" :main="main" :focus="route.query.field" :error="formError" :busy="busy || (!!existing && !edited.length)" :action="existing ? t.common.save : t.common.create" :add-label="l.add_rule" @submit="save">
		<template #first>
			<template v-if="!existing">
				<Field v-model="type" :label="l.type" :choices="l.types" beside />
				<Field v-model="name" :label="t.common.name" :hint="l.name_about" :error="isNameError ? error : ''" mono required beside />
			</template>
			<Field v-if="isCluster" v-model="chosenScope" :label="t.settings.scope" :choices="scopes" :hint="l.scope_about" beside />
		</template>
		<template v-if="existing" #buttons>
			<button v-if="isRemovable" type="button" class="danger" :disabled="busy" @click="remove">{{ t.common.remove }}</button>
			<button v-else-if="runtime.removable().length" type="button" :disabled="busy" @click="reset">{{ t.settings.reset }}</button>
			<!-- These two do not save the form, and a listener must not open without the settings that the form shows. -->
			<button v-if="saved.address === 'off'" type="button" :disabled="busy || edited.length > 0" @click="turnOn">{{ l.turn_on }}</button>
			<button v-else type="button" :disabled="busy || edited.length > 0" @click="turnOff">{{ l.turn_off }}</button>
		</template>
	</SettingsForm>
</template>
