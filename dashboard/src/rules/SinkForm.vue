<script setup lang="ts">
// The settings of a new or existing sink. The node describes the fields of each type.
import { computed, ref, shallowRef, watch } from 'vue'
import { ifMatch, lacewing, unwrap, type Schemas } from '../api'
import { useDraftOf } from '../drafts'
import { useTask } from '../feedback'
import { sentence } from '../format'
import { poll } from '../poll'
import { proceed, route, to } from '../route'
import { withoutEmpty, type Entry, type Values } from '../settings/entries'
import SettingsForm from '../settings/SettingsForm.vue'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import { normalize } from '../units'

const { sink } = defineProps<{ sink?: Schemas['Sink'] }>()
const emit = defineEmits<{ saved: [Schemas['Sink']] }>()
let base = sink // the version that the form shows; the property follows other people's changes

const types = poll((signal) => unwrap(lacewing.GET('/sink_types', { signal })), 600)
const name = ref(sink?.name ?? '')
const type = ref(sink?.type ?? 'postgresql')
const description = ref(sink?.description ?? '')
const values = ref<Values>({ ...sink?.settings })
watch(type, () => (values.value = {}))

const examples: Values = {
	'postgresql url': 'postgres://lacewing@db.example.com:5432/iot',
	'mysql url': 'mysql://lacewing@db.example.com:3306/iot',
	'influxdb url': 'https://influx.example.com/api/v2/write?org=plant&bucket=iot',
	'kafka url': 'kafka://kafka.example.com:9092',
	'http url': 'https://api.example.com/readings',
	'mqtt url': 'mqtts://broker.example.com',
	sql: 'INSERT INTO readings (device, temp) VALUES (${clientid}, ${temp})',
	line: 'readings,device=${clientid} temp=${temp}',
}

// The node describes a key once for all types, either with a text about each type or after a prefix such as "HTTP and Kafka: ".
const describe = ({ key, description }: Schemas['SinkField']) => t.sinks.hints[`${type.value} ${key}`] ?? t.sinks.hints[key] ?? sentence(description.replace(/^(?:[A-Z]\w+(?:, | and )?)+: /, ''))
const entries = computed(() =>
	types.data.value?.items
		.find(({ name }) => name === type.value)
		?.fields.map((f): Entry => ({ key: f.key.replace(/\.1$/, '.$N'), type: f.secret ? 'secret' : f.type, default: normalize(f.type, f.default ?? ''), description: describe(f), choices: f.enum, required: f.required, example: examples[`${type.value} ${f.key}`] ?? examples[f.key] })),
)
const main = computed(() => entries.value?.map(({ key }) => key).filter((key) => !/^(ssl|queue\.|dead_letters\.|timeout|batch_size|pool_size|position_table)/.test(key)))

const spec = () => ({ name: name.value || undefined, type: type.value, description: description.value, settings: withoutEmpty(values.value, base?.settings) })
const markSaved = useDraftOf(() => [name.value, description.value, values.value])

const { busy, error, run } = useTask()
defineExpose({ busy })
const nameError = computed(() => !sink && (/already exists/.test(error.value) || error.value === t.common.name_rule))
const save = () =>
	run(async () => {
		if (!/^[\w.:-]+$/.test(name.value)) throw new Error(t.common.name_rule)
		base = await unwrap(sink ? lacewing.PUT('/sinks/{name}', { params: { path: { name: sink.name }, header: ifMatch(base) }, body: spec() }) : lacewing.POST('/sinks', { body: spec() }))
		markSaved()
		emit('saved', base)
		if (route.value.view === 'sink') proceed(to('sink', name.value)) // the user may have gone elsewhere meanwhile
		return t.common.saved
	})

const tested = shallowRef<Schemas['SinkTestResult']>()
watch(values, () => (tested.value = undefined))
const test = () =>
	run(async () => {
		tested.value = undefined
		tested.value = await unwrap(lacewing.POST('/sinks/test', { body: spec() }))
	})
</script>

<template>
	<Notice v-if="sink?.source === 'file'">{{ t.common.from_file }}</Notice>
	<Card v-if="!entries" flush><Empty :text="types.error.value || t.common.loading" /></Card>
	<SettingsForm v-else v-model="values" :entries="entries" :main="main" :error="nameError ? '' : error" :disabled="sink?.source === 'file'" :busy="busy" :action="sink ? t.common.save : t.common.create" @submit="save">
		<template #first>
			<Field v-if="!sink" v-model="name" :label="t.common.name" :hint="t.sinks.name_about" :error="nameError ? error : ''" mono required beside />
			<Field v-model="type" :label="t.access.what" :choices="Object.fromEntries(types.data.value!.items.map(({ name, title }) => [name, title]))" :disabled="!!sink" beside />
			<Field v-model="description" :label="t.plugins.what" :placeholder="t.common.optional" :disabled="sink?.source === 'file'" beside />
		</template>
		<template #result>
			<Notice v-if="tested" :tone="tested.ok ? 'good' : 'critical'">{{ tested.ok ? (type === 'http' ? t.sinks.no_request : t.common.connected) : sentence(tested.error ?? '') }}</Notice>
		</template>
		<template #buttons><button type="button" :disabled="busy" @click="test">{{ t.common.test_connection }}</button></template>
	</SettingsForm>
</template>
