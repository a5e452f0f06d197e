<script setup lang="ts">
// The editor of a new or existing rule.
import { computed, reactive, ref, shallowRef, useTemplateRef, watch } from 'vue'
import { ifMatch, lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { useDraftOf } from '../drafts'
import { useTask } from '../feedback'
import { proceed, route, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Editor from '../ui/Editor.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Actions from './Actions.vue'
import Backfill from './Backfill.vue'
import Try from './Try.vue'

const { rule } = defineProps<{ rule?: Schemas['Rule'] }>()
const emit = defineEmits<{ saved: [Schemas['Rule']] }>()
let base = rule // the version that the form shows; the property follows other people's changes
const r = t.rules
const readonly = rule?.source === 'file'

const example = 'SELECT\n  clientid,\n  payload.temp AS temp\nFROM "sensors/#"\nWHERE payload.temp > 20'
const draft = reactive({ name: rule?.name ?? '', description: rule?.description ?? '', sql: rule?.sql ?? example, dialect: String(rule?.dialect ?? 5), enabled: String(rule?.enabled ?? true) })
const actions = ref(rule?.actions ?? [])

// An option that the user has not touched is not sent, so that the node applies its default or keeps the stored value.
const defaultLimit = 10000
const letters = reactive<{ on?: boolean; limit?: string }>({})
const keepsFailed = computed(() => letters.on ?? (rule ? !!rule.dead_letters : actions.value.some(({ type }) => type === 'sink')))
const limit = computed(() => letters.limit ?? String(rule ? (rule.dead_letter_limit ?? 0) : defaultLimit))
function letterOptions() {
	if (letters.on === undefined && letters.limit === undefined) return {}
	if (!keepsFailed.value) return { dead_letters: false }
	if (!/^\d+$/.test(limit.value.trim())) throw new Error(r.limit_rule)
	return { dead_letters: true, dead_letter_limit: Number(limit.value) }
}

const markSaved = useDraftOf(() => [draft, actions.value, letters], [])
const trying = useTemplateRef('trying')

const invalid = shallowRef<{ message: string; line?: number }>()
const showInvalid = (fault: Error) => (invalid.value = { message: fault.message, line: ((fault as ApiError).body as Schemas['RuleFailure'] | undefined)?.line })
watch([() => draft.sql, () => draft.dialect, actions], () => (invalid.value = undefined))

const { busy, error, run } = useTask()
defineExpose({ busy })
const nameError = computed(() => !rule && (/already exists/.test(error.value) || error.value === t.common.name_rule))
const save = () =>
	run(async () => {
		if (!/^[\w.:-]+$/.test(draft.name)) throw new Error(t.common.name_rule)
		const body = { ...draft, dialect: Number(draft.dialect), enabled: draft.enabled === 'true', ...letterOptions(), undefined_as_text: rule?.undefined_as_text, actions: actions.value }
		try {
			base = await unwrap(rule ? lacewing.PUT('/rules/{name}', { params: { path: { name: rule.name }, header: ifMatch(base) }, body }) : lacewing.POST('/rules', { body }))
		} catch (fault) {
			if (!((fault as ApiError).body as Schemas['RuleFailure'] | undefined)?.line) throw fault
			return void showInvalid(fault as Error)
		}
		markSaved()
		emit('saved', base)
		if (route.value.view === 'rule') proceed(to('rule', draft.name)) // the user may have gone elsewhere meanwhile
		return t.common.saved
	})
</script>

<template>
	<Notice v-if="readonly">{{ t.common.from_file }}</Notice>
	<div class="split reverse">
		<form class="stack" novalidate @submit.prevent="save">
			<Card>
				<div class="fields">
					<Field v-model="draft.name" :label="t.common.name" :disabled="!!rule" :error="nameError ? error : ''" mono required />
					<Field v-model="draft.description" :label="t.plugins.what" :placeholder="t.common.optional" :disabled="readonly" />
					<Field v-model="draft.dialect" :label="r.dialect" :choices="{ 3: 'EMQ X 3', 4: 'EMQX 4', 5: 'Lacewing, EMQX 5' }" :disabled="readonly" />
				</div>
				<div class="field">
					<div class="label"><span>SQL</span> <span class="quiet small">{{ r.sql_hint }}</span></div>
					<Editor v-model="draft.sql" language="sql" label="SQL" :readonly="readonly" :error-line="invalid?.line" @submit="trying!.test()" />
				</div>
				<Notice v-if="invalid" tone="critical">{{ invalid.message }}</Notice>
			</Card>
			<Actions v-model="actions" :disabled="readonly" />
			<Card>
				<Field :model-value="String(keepsFailed)" :label="r.keep_failed" type="flag" :disabled="readonly" @update:model-value="letters.on = $event === 'true'" />
				<Field v-if="keepsFailed" :model-value="limit" :label="r.letter_limit" :hint="r.letter_limit_about" :disabled="readonly" @update:model-value="letters.limit = $event" />
			</Card>
			<Notice v-if="error && !nameError" tone="critical">{{ error }}</Notice>
			<div v-if="!readonly" class="bar">
				<Field v-model="draft.enabled" :label="t.access.on" type="flag" />
				<button class="primary end" :disabled="busy">{{ rule ? t.common.save : t.common.create }}</button>
			</div>
		</form>
		<div class="stack">
			<Try ref="trying" :sql="draft.sql" :dialect="Number(draft.dialect)" :actions="actions" @invalid="showInvalid" />
			<Backfill v-if="rule" :rule="rule" />
		</div>
	</div>
</template>
