<script setup lang="ts">
// The list of access rules of one username, or the list for all clients. It is edited as text, with one rule on each line.
import { computed, ref, shallowRef, watch } from 'vue'
import { withPending } from '../actions'
import { ifMatch, lacewing, orNull, unwrap, type Schemas } from '../api'
import { useDraft } from '../drafts'
import { ask, showToast, showWarnings, useTask } from '../feedback'
import { can } from '../login'
import { poll } from '../poll'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import { consequences, dryRun } from './acl'
import DryRun from './DryRun.vue'
import { blameLines, lineOf, parseRules, withLines, type Rule } from './lists'

const { username, isMember } = defineProps<{ username?: string; /** Whether the user has a group, which confines it too. */ isMember?: boolean }>()
const l = t.lists
const mayEdit = can('operator') || can('provisioner')

async function load(signal: AbortSignal): Promise<{ rules?: Rule[]; text: string; etag?: string; exists: boolean; confined: boolean }> {
	const list = await (username ? unwrap(lacewing.GET('/acl/user', { params: { query: { username } }, signal })).catch(orNull) : unwrap(lacewing.GET('/acl/all_clients', { signal })))
	return { rules: list?.rules, text: (list?.rules ?? []).map(lineOf).join('\n'), etag: list?.etag, exists: !!list?.etag, confined: !!list && 'confined' in list && !!list.confined }
}
const stored = poll(load, 10, [() => isMember])

// The draft follows the stored rules until it is edited.
const draft = ref('')
const base = shallowRef(stored.data.value)
const edited = computed(() => draft.value !== (base.value?.text ?? ''))
useDraft(() => edited.value)
const restart = () => ([base.value, draft.value] = [stored.data.value, stored.data.value?.text ?? ''])
watch(stored.data, () => !edited.value && restart())

const parse = () => parseRules(draft.value, base.value?.rules)

const task = useTask()
const result = shallowRef<Schemas['AccessDryRun']>()
watch(draft, () => ([result.value, task.error.value] = [undefined, '']))
async function preview(rules: Rule[]) {
	const losses = await dryRun(username ? { user: { username, rules } } : { all_clients: { rules } }).catch(blameLines(rules))
	return { ...losses, warnings: losses.warnings.map((warning) => withLines(warning, rules)) }
}
const tryDraft = () => task.run(async () => void (result.value = await preview(parse())))

function store(rules: Rule[]) {
	const params = { header: base.value?.exists ? ifMatch(base.value) : { 'If-None-Match': '*' } }
	if (!username) return unwrap(lacewing.PUT('/acl/all_clients', { params, body: { rules } }))
	// A deletion applies at once only if the list has no allow rule, but a replacement always does.
	if (rules.length || base.value?.rules?.some((rule) => rule.permission === 'allow')) return unwrap(lacewing.PUT('/acl/users', { params, body: { items: [{ username, rules }] } }))
	return unwrap(lacewing.DELETE('/acl/user', { params: { query: { username }, header: ifMatch(base.value) } })).catch(orNull)
}
async function apply(rules: Rule[]) {
	const applied = await store(rules)
	showWarnings(applied?.warnings.map((warning) => withLines(warning, rules)) ?? [])
	await stored.refresh()
	restart()
	result.value = undefined
	return applied ? withPending(l.saved, applied) : l.saved
}
const save = () =>
	task.run(async () => {
		const rules = parse()
		const losses = await preview(rules)
		if (losses.clients) await ask({ title: t.acl.apply_title, text: consequences(losses), action: t.acl.apply, danger: true, run: () => apply(rules) })
		else showToast(await apply(rules))
	})

const unconfine = () =>
	ask({
		title: l.unconfine,
		text: username ? l.unconfine_means : l.unconfine_all_means,
		action: l.unconfine,
		danger: true,
		async run() {
			const header = ifMatch(stored.data.value)
			const applied = username
				? await unwrap(lacewing.DELETE('/acl/user', { params: { query: { username, unconfine: true }, header } }))
				: await unwrap(lacewing.PUT('/acl/all_clients', { params: { header }, body: { rules: stored.data.value?.rules ?? [], unconfine: true } }))
			await stored.refresh()
			restart()
			showWarnings(applied.warnings) // they say what else confines the clients
			return applied.warnings.length && !applied.pending_nodes.length ? '' : withPending(l.unconfined, applied)
		},
	})
</script>

<template>
	<Card :title="username ? l.of_user : l.of_all">
		<Notice v-if="stored.error.value" tone="critical">{{ stored.error.value }}</Notice>
		<Notice v-if="stored.data.value?.confined">
			{{ isMember ? l.confined_member : username ? l.confined : l.confined_all }}
			<template v-if="!isMember && can(username ? 'provisioner' : 'admin')" #actions><button type="button" @click="unconfine">{{ l.unconfine }}</button></template>
		</Notice>
		<Field
			v-model="draft"
			:label="t.acl.rules"
			type="text"
			:hint="`${l.syntax} ${l.no_retain} ${username ? l.after_user : l.after_all}`"
			:error="task.error.value"
			placeholder="allow all dev/${username}/#"
			:disabled="!mayEdit || stored.data.value === undefined"
			mono
		/>
		<div v-if="mayEdit" class="buttons">
			<button v-if="edited" type="button" class="plain" @click="restart">{{ t.common.discard }}</button>
			<button type="button" :disabled="task.busy.value || !edited" @click="tryDraft">{{ t.acl.dry_run }}</button>
			<button v-if="can('provisioner')" type="button" class="primary" :disabled="task.busy.value || !edited" @click="save">{{ t.acl.apply }}</button>
		</div>
	</Card>
	<DryRun v-if="result" :result="result" />
</template>
