<script setup lang="ts">
// The rules and the members of one access group. An edit is sent as a difference, so that it cannot undo a sale that was made meanwhile.
import { computed, ref, shallowRef, watch } from 'vue'
import { useDraft } from '../drafts'
import { ask, showToast, useTask } from '../feedback'
import { plain } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { proceed, to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import { consequences, dryRun } from './acl'
import { changeGroups, findGroup } from './groups'
import { blameLines, lineOf, parseRules, type Rule } from './lists'
import Memberships from './Memberships.vue'
import { cleanUpSale, moveRules } from './sale'

const { name } = defineProps<{ name: string }>()
const g = t.groups
const stored = poll((signal) => findGroup(name, signal), 10)

// The draft follows the stored rules until it is edited.
const draft = ref('')
const base = shallowRef<Rule[]>([])
const textOf = (rules: Rule[]) => rules.map(lineOf).join('\n')
const edited = computed(() => draft.value !== textOf(base.value))
useDraft(() => edited.value, ['tab', 'group'])
function restart() {
	base.value = stored.data.value?.rules ?? []
	draft.value = textOf(base.value)
}
watch(stored.data, () => !edited.value && restart())

const task = useTask()
watch(draft, () => (task.error.value = ''))
const without = (rules: Rule[], others: Rule[]) => rules.filter((rule) => !others.some((other) => lineOf(other) === lineOf(rule)))

async function apply(...changes: Parameters<typeof changeGroups>) {
	const text = await changeGroups(...changes)
	await stored.refresh()
	restart()
	return text
}
const save = () =>
	task.run(async () => {
		const rules = parseRules(draft.value, base.value)
		const change = { name, remove_rules: without(base.value, rules), add_rules: without(rules, base.value) }
		const losses = await dryRun({ groups: [change] }).catch(blameLines(change.add_rules))
		if (losses.clients) await ask({ title: t.acl.apply_title, text: consequences(losses), action: t.acl.apply, danger: true, run: () => apply(change) })
		else showToast(await apply(change))
	})

const move = () => moveRules(name, base.value, stored.refresh)

const remove = () =>
	ask({
		title: g.delete_title(plain(name)),
		text: g.delete_means,
		action: t.common.delete,
		danger: true,
		async run() {
			const text = await changeGroups({ name, delete: true })
			proceed(to('acl', '', { tab: 'groups' }))
			return text
		},
	})
</script>

<template>
	<p><a :href="to('acl', '', { tab: 'groups' })">{{ g.all }}</a></p>
	<Notice v-if="stored.error.value" tone="critical">{{ stored.error.value }}</Notice>
	<Notice v-if="stored.data.value === null" tone="warning">{{ g.missing }}</Notice>
	<template v-else-if="stored.data.value">
		<Card :title="g.rules_of(plain(name))">
			<template v-if="can('provisioner')" #actions>
				<button type="button" :disabled="edited || !base.length" @click="move">{{ g.move }}</button>
				<button type="button" @click="cleanUpSale(name)">{{ g.clean_up }}</button>
				<button type="button" @click="remove">{{ t.common.delete }}</button>
			</template>
			<Field v-model="draft" :label="t.acl.rules" type="text" :hint="`${g.syntax} ${t.lists.no_retain}`" :error="task.error.value" placeholder="allow subscribe hp/sn1/state" :disabled="!can('provisioner')" mono />
			<div v-if="can('provisioner')" class="buttons">
				<button v-if="edited" type="button" class="plain" @click="restart">{{ t.common.discard }}</button>
				<button type="button" class="primary" :disabled="task.busy.value || !edited" @click="save">{{ t.acl.apply }}</button>
			</div>
		</Card>
		<Memberships :group="name" />
	</template>
</template>
