<script setup lang="ts">
// Creates or changes a schema, whose definition is typed or comes from a file.
import { ref } from 'vue'
import { ifMatch, lacewing, unwrap, type Schemas } from '../api'
import { useTask } from '../feedback'
import { utf8 } from '../format'
import { t } from '../texts'
import Dialog from '../ui/Dialog.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'

const { schema, taken } = defineProps<{ schema?: Schemas['PayloadSchema']; /** The names that are in use. */ taken: string[] }>()
const emit = defineEmits<{ close: [] }>()
const s = t.schemas
const maxSize = 1 << 20

const name = ref(schema?.name ?? '')
const type = ref<string>(schema?.json_mapping ? 'mapped' : (schema?.type ?? 'json'))
const definition = ref(schema?.definition ?? '')
const state = () => JSON.stringify([name.value, type.value, definition.value])
const initial = state()
const { busy, error, run } = useTask()

const load = (event: Event) =>
	run(async () => {
		const file = (event.target as HTMLInputElement).files?.[0]
		if (!file) return
		if (file.size > maxSize) throw new Error(s.too_large)
		const content = new Uint8Array(await file.arrayBuffer())
		const text = utf8(content)
		if (text === undefined && type.value === 'json') type.value = 'protobuf'
		definition.value = type.value === 'json' ? text! : btoa(Array.from(content, (byte) => String.fromCharCode(byte)).join(''))
	})

const save = () =>
	run(async () => {
		if (!/^\w[\w.:-]*$/.test(name.value)) throw new Error(t.common.name_rule)
		if (!schema && taken.includes(name.value)) throw new Error(s.exists)
		const params = { path: { name: name.value }, header: schema ? ifMatch(schema) : { 'If-None-Match': '*' } }
		await unwrap(lacewing.PUT('/schemas/{name}', { params, body: { type: type.value === 'json' ? 'json' : 'protobuf', json_mapping: type.value === 'mapped', definition: definition.value } }))
		emit('close')
		return t.common.saved
	})
</script>

<template>
	<Dialog :title="schema?.name ?? s.new" class="schema-dialog" wide :busy="busy" :edited="state() !== initial" @close="emit('close')" @submit="save">
		<Field v-if="!schema" v-model="name" :label="t.common.name" mono required />
		<Field v-model="type" :label="t.access.what" :choices="s.types" />
		<Field v-model="definition" type="text" :label="s.definition" :hint="s.definition_about" mono required />
		<input type="file" :aria-label="s.file" @change="load" />
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<template #buttons>
			<button type="button" :disabled="busy" @click="emit('close')">{{ t.common.cancel }}</button>
			<button class="primary" :disabled="busy">{{ schema ? t.common.save : t.common.create }}</button>
		</template>
	</Dialog>
</template>

<style>
.schema-dialog textarea { min-height: 220px; }
</style>
