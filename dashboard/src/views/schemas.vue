<script setup lang="ts">
// The schemas of payloads, and the validations that apply them to topics.
import { shallowRef } from 'vue'
import { ifMatch, lacewing, orNull, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { count, moment, plain } from '../format'
import { poll } from '../poll'
import { parameter, to } from '../route'
import SchemaDialog from '../rules/SchemaDialog.vue'
import { t } from '../texts'
import { splitFilters } from '../topics/filters'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type Schema = Schemas['PayloadSchema']
type Validation = Schemas['Validation']

const s = t.schemas
const schemas = poll(async (signal) => (await unwrap(lacewing.GET('/schemas', { signal }))).items, 30)
const validations = poll(async (signal) => (await unwrap(lacewing.GET('/validations', { signal }))).items)
const examined = parameter('failures', '')
const failures = poll(async (signal) => !!examined.value && unwrap(lacewing.GET('/validations/{name}', { params: { path: { name: examined.value } }, signal })).catch(orNull), 5, [examined])
const edited = shallowRef<{ schema?: Schema }>()
const storedSchemas = () => schemas.data.value?.filter(({ source }) => source === 'api').map(({ name }) => name) ?? []

function finish() {
	edited.value = undefined
	void schemas.refresh()
	void validations.refresh()
}

const schemaColumns: Column<Schema>[] = [
	{ id: 'name', head: t.common.name, name: (r) => r.name },
	{ id: 'type', head: t.access.what, text: (r) => s.types[r.json_mapping ? 'mapped' : r.type], from: 'm' },
	{ id: 'validations', head: s.validations, text: (r) => r.validations.join(', '), from: 'm' },
	{ id: 'rules', head: t.menu.rules, text: (r) => r.rules.join(', '), from: 'l' },
]
const validationColumns: Column<Validation>[] = [
	{ id: 'name', head: t.common.name, name: (r) => r.name },
	{ id: 'topics', head: s.topics, name: (r) => r.topics.join(', '), from: 'm' },
	{ id: 'schema', head: s.schema, text: (r) => `${r.schema} ${r.message_type}`, from: 'm' },
	{ id: 'action', head: s.action, text: (r) => s.actions[r.failure_action], from: 'l' },
	{ id: 'passed', head: s.passed, text: (r) => count(r.passed), numeric: true, from: 'm' },
	{ id: 'failed', head: s.failed, numeric: true },
]
const failureColumns: Column<Schemas['ValidationFailure']>[] = [
	{ id: 'at', head: t.events.at, text: (f) => moment(f.at), from: 'm' },
	{ id: 'client', head: t.clients.client, name: (f) => f.client_id, link: (f) => to('client', f.client_id), from: 'm' },
	{ id: 'topic', head: t.topics.topic, name: (f) => f.topic, wraps: true },
	{ id: 'reason', head: t.events.why, text: (f) => plain(f.reason), wraps: true },
]

function checkName(name: string) {
	if (!/^\w[\w.:-]*$/.test(name)) return t.common.name_rule
	return validations.data.value?.some((other) => other.name === name) && s.exists
}

const editValidation = (old?: Validation) =>
	ask<'name' | 'topics' | 'schema' | 'message_type' | 'action' | 'wills'>({
		title: old?.name ?? s.new_validation,
		action: old ? t.common.save : t.common.create,
		fields: {
			name: { label: t.common.name, value: old?.name, required: true, mono: true, disabled: !!old, check: old ? undefined : checkName },
			topics: { label: s.topics, hint: s.topics_about, type: 'filters', value: old?.topics.join('\n'), placeholder: 'sensors/#', required: true, mono: true, blame: /^topics/i },
			schema: { label: s.schema, value: old?.schema ?? storedSchemas()[0], choices: storedSchemas(), required: true },
			message_type: { label: s.message_type, hint: s.message_type_about, value: old?.message_type, mono: true, blame: /message type/ },
			action: { label: s.action, value: old?.failure_action ?? 'drop', choices: s.actions },
			wills: { label: s.refuse_wills, type: 'flag', value: String(old?.refuse_wills ?? false), blame: /refuse_wills/i },
		},
		async run(values) {
			const topics = splitFilters(values.topics, old?.topics)
			const body = { topics, schema: values.schema, message_type: values.message_type.trim(), failure_action: values.action as Validation['failure_action'], refuse_wills: values.wills === 'true' }
			await unwrap(lacewing.PUT('/validations/{name}', { params: { path: { name: values.name }, header: old ? ifMatch(old) : { 'If-None-Match': '*' } }, body }))
			return t.common.saved
		},
	}).then(finish)

const remove = (path: '/schemas/{name}' | '/validations/{name}', row: Schema | Validation) =>
	ask({
		title: t.access.delete_title(row.name),
		action: t.common.delete,
		danger: true,
		async run() {
			await unwrap(lacewing.DELETE(path, { params: { path: { name: row.name }, header: ifMatch(row) } }))
			return t.access.deleted(row.name)
		},
	}).then(finish)
</script>

<template>
	<Page :title="t.menu.schemas" :about="t.about.schemas" :error="schemas.error.value || validations.error.value">
		<template #actions><button type="button" class="primary" @click="edited = {}"><Icon name="plus" />{{ s.new }}</button></template>
		<Notice v-for="{ name, warnings } in schemas.data.value?.filter((r) => r.warnings)" :key="name" tone="warning">{{ name }}: {{ plain(warnings!.join('; ')) }}</Notice>
		<Card flush>
			<Table :label="t.menu.schemas" :columns="schemaColumns" :rows="schemas.data.value" :by="(r) => r.name" :none="s.none" icon="braces">
				<template #actions="{ row }">
					<span v-if="row.source === 'file'" class="quiet small" :title="t.common.from_file">{{ s.in_file }}</span>
					<template v-else>
						<button type="button" class="plain" @click="edited = { schema: row }">{{ t.common.edit }}</button>
						<button type="button" class="plain danger" @click="remove('/schemas/{name}', row)">{{ t.common.delete }}</button>
					</template>
				</template>
			</Table>
		</Card>
		<Card :title="s.validations" flush>
			<template #actions><button type="button" :disabled="!storedSchemas().length" @click="editValidation()"><Icon name="plus" />{{ s.new_validation }}</button></template>
			<Table :label="s.validations" :columns="validationColumns" :rows="validations.data.value" :by="(r) => r.name" :none="s.no_validations" icon="shield">
				<template #failed="{ row }">
					<a v-if="row.failed" :href="to('schemas', '', { failures: row.name })" :title="s.failures_of(row.name)">{{ count(row.failed) }}</a>
					<template v-else>0</template>
				</template>
				<template #actions="{ row }">
					<span v-if="row.source === 'file'" class="quiet small" :title="t.common.from_file">{{ s.in_file }}</span>
					<template v-else>
						<button type="button" class="plain" @click="editValidation(row)">{{ t.common.edit }}</button>
						<button type="button" class="plain danger" @click="remove('/validations/{name}', row)">{{ t.common.delete }}</button>
					</template>
				</template>
			</Table>
		</Card>
		<Card v-if="failures.data.value" :title="s.failures_of(failures.data.value.name)" flush>
			<Table :label="s.failures_of(failures.data.value.name)" :columns="failureColumns" :rows="failures.data.value.failures ?? []" :by="(f) => f.at + f.node" :none="s.no_failures" limited />
		</Card>
		<SchemaDialog v-if="edited" :schema="edited.schema" :taken="schemas.data.value?.map(({ name }) => name) ?? []" @close="finish" />
	</Page>
</template>
