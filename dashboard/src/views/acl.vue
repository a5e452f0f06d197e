<script setup lang="ts">
// The access rules of the cluster: an editor with a dry run, the history, and a test for one client.
import { computed, ref, shallowRef, watch } from 'vue'
import AccessTest from '../access/AccessTest.vue'
import { consequences, dryRun } from '../access/acl'
import DryRun from '../access/DryRun.vue'
import Grants from '../access/Grants.vue'
import Groups from '../access/Groups.vue'
import UserLists from '../access/UserLists.vue'
import { withPending } from '../actions'
import { ifMatch, lacewing, node, unwrap, type Schemas } from '../api'
import { confirmDiscard, useDraft } from '../drafts'
import { ask, attempt, useTask } from '../feedback'
import { count, moment, plain } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Dialog from '../ui/Dialog.vue'
import Editor from '../ui/Editor.vue'
import Empty from '../ui/Empty.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Segments from '../ui/Segments.vue'
import Table, { type Column } from '../ui/Table.vue'

type Version = Schemas['AccessRuleVersion']
const a = t.acl
const seesRules = can('viewer') // a provisioner has only the lists of users and the groups
const tabs = { ...(seesRules && { rules: a.rules }), users: t.lists.tab, groups: t.groups.tab, ...(seesRules && { history: a.history }), who: t.groups.who, ...(can('operator') && { test: t.access.may }) }
const tab = parameter<keyof typeof tabs>('tab', seesRules ? 'rules' : 'groups', Object.keys(tabs))
const { data, error, refresh } = poll(async (signal) => (seesRules ? unwrap(lacewing.GET('/acl', { signal })) : undefined), 10)
const versions = poll(async (signal) => (seesRules ? unwrap(lacewing.GET('/acl/versions', { signal })) : undefined), 30, [() => data.value?.version])

// The draft follows the active rules until it is edited. `base` is what it started from, so that the node can refuse a
// change that would overwrite someone else's.
const base = shallowRef<{ text: string; version: number; etag?: string }>()
const draft = ref('')
const edited = computed(() => !!base.value && draft.value !== base.value.text)
useDraft(() => edited.value, [])
const restart = () => ([base.value, draft.value] = [data.value, data.value!.text])
watch(data, (now) => !edited.value && now!.version !== base.value?.version && restart())

/** The ACL file of mosquitto from which the rules are generated, if there is one. */
const original = computed(() => data.value?.nodes.find((n) => n.translated_from)?.translated_from)

const check = useTask()
const result = shallowRef<Schemas['AccessDryRun']>()
const errorLine = computed(() => Number(/line (\d+)/i.exec(check.error.value)?.[1]) || undefined)
watch(draft, () => ([result.value, check.error.value] = [undefined, '']))
const tryDraft = () =>
	check.run(async () => {
		result.value = undefined
		result.value = await dryRun({ text: draft.value })
	})

async function applied(answer: Schemas['AccessRulesApplied']) {
	await refresh()
	restart()
	result.value = undefined
	return withPending(a.applied(answer.version), answer)
}
const comment = { label: a.comment, placeholder: t.common.optional }
async function apply() {
	await tryDraft()
	if (!result.value) return
	await ask({
		title: a.apply_title,
		text: consequences(result.value),
		action: a.apply,
		danger: result.value.clients > 0,
		fields: { comment },
		run: ({ comment }) => unwrap(lacewing.PUT('/acl', { params: { header: ifMatch(base.value) }, body: { text: draft.value, comment, base_version: base.value!.version } })).then(applied),
	})
}
const rollBack = (version: number) =>
	attempt(async () => {
		if (edited.value && !(await confirmDiscard())) return
		const losses = await dryRun({ version })
		await ask({
			title: version ? a.rollback_title(version) : a.files_title,
			text: consequences(losses),
			action: a.rollback,
			danger: losses.clients > 0,
			fields: { comment },
			run: ({ comment }) => unwrap(lacewing.POST('/acl/rollback', { params: { header: ifMatch(data.value) }, body: { version, comment, base_version: data.value!.version } })).then(applied),
		})
	})
const reload = () =>
	attempt(async () => {
		await unwrap(node.POST('/reload', { params: { query: { what: ['acl'] } } }))
		await refresh()
		restart()
		return t.access.reread
	})

const viewed = shallowRef<Version>()
const view = ({ version }: Version) => attempt(async () => void (viewed.value = await unwrap(lacewing.GET('/acl/versions/{version}', { params: { path: { version } } }))))

const history: Column<Version>[] = [
	{ id: 'version', head: a.version },
	{ id: 'time', head: t.events.at, text: (v) => moment(v.time), from: 'm' },
	{ id: 'by', head: a.by, name: (v) => v.by, from: 'm' },
	{ id: 'comment', head: a.comment, text: (v) => plain(v.comment) || '–', wraps: true },
	{ id: 'rules', head: a.rules, text: (v) => (v.files ? a.sources.file : count(v.rules)), numeric: true, from: 'm' },
]
const nodes: Column<Schemas['NodeAccessRules']>[] = [
	{ id: 'node', head: t.clients.node, name: (n) => n.node },
	{ id: 'source', head: t.settings.origin, text: (n) => n.translated_from ?? n.file ?? a.sources[n.source], wraps: true },
	{ id: 'rules', head: a.rules, text: (n) => count(n.rules), numeric: true },
]
const examples = ['{allow, all, pubsub, ["devices/%u/#"]}.', '{allow, {user, "backend"}, subscribe, ["devices/#"]}.', '{allow, {ipaddr, "10.0.0.0/8"}, publish, ["plant/#"]}.', '{deny, all}.']
</script>

<template>
	<Page :title="t.menu.acl" :about="t.about.acl" :error="error">
		<template #status><Badge v-if="data">{{ data.source === 'cluster' ? a.numbered(data.version) : a.sources[data.source] }}</Badge></template>
		<Notice v-if="data && !data.consistent" tone="critical">{{ a.differ }}</Notice>
		<Segments v-model="tab" :label="t.menu.acl" :choices="tabs" tabs />
		<Notice v-if="tab === 'test' && edited" tone="warning">{{ a.draft_unused }}</Notice>
		<AccessTest v-if="tab === 'test'" />
		<UserLists v-else-if="tab === 'users'" />
		<Groups v-else-if="tab === 'groups'" />
		<Grants v-else-if="tab === 'who'" />
		<Card v-else-if="tab === 'history'" flush>
			<Table :label="a.history" :columns="history" :rows="versions.data.value?.items" :by="(v) => String(v.version)" :none="a.no_history" icon="log">
				<template #version="{ row }">{{ row.version }} <Badge v-if="row.version === data?.version" tone="good">{{ a.active }}</Badge></template>
				<template #actions="{ row }">
					<button v-if="!row.files" type="button" class="plain" @click="view(row)">{{ t.common.view }}</button>
					<button v-if="can('admin') && !row.files && row.version !== data?.version" type="button" class="plain" @click="rollBack(row.version)">{{ a.rollback }}</button>
				</template>
			</Table>
		</Card>
		<Card v-else-if="!data || !base" flush><Empty :text="t.common.loading" /></Card>
		<div v-else class="split reverse">
			<div class="stack">
				<Notice v-if="original">{{ a.translated(plain(original)) }}</Notice>
				<Notice v-else-if="data.source !== 'cluster'">{{ data.source === 'file' ? a.from_file : a.built_in }}</Notice>
				<Notice v-if="edited && data.version !== base.version" tone="warning">{{ a.outdated(data.version) }}</Notice>
				<Card>
					<Editor v-model="draft" language="acl" :label="t.menu.acl" :readonly="!can('operator')" :error-line="errorLine" @submit="can('operator') && tryDraft()" />
					<Notice v-if="check.error.value" tone="critical">{{ check.error.value }}</Notice>
					<div v-if="can('operator')" class="buttons">
						<button v-if="edited" type="button" class="plain" @click="restart">{{ t.common.discard }}</button>
						<button type="button" :disabled="check.busy.value" @click="tryDraft">{{ a.dry_run }}</button>
						<button v-if="can('admin')" type="button" class="primary" :disabled="check.busy.value || (!edited && data.source === 'cluster')" @click="apply">{{ a.apply }}</button>
					</div>
				</Card>
				<DryRun v-if="result" :result="result" />
				<Notice v-for="warning in result || edited ? [] : data.warnings" :key="warning" tone="warning">{{ warning }}</Notice>
			</div>
			<div class="stack">
				<Card :title="a.syntax">
					<p class="quiet">{{ a.syntax_about }}</p>
					<pre class="code-block" tabindex="0">{{ examples.join('\n') }}</pre>
				</Card>
				<Card :title="a.in_effect" flush>
					<template v-if="can('admin')" #actions>
						<button v-if="data.source === 'cluster'" type="button" class="plain" @click="rollBack(0)">{{ a.use_files }}</button>
						<button v-else-if="data.source === 'file' && !original && data.nodes.length === 1" type="button" class="plain" @click="reload">{{ t.access.reload }}</button>
					</template>
					<Table :label="a.in_effect" :columns="nodes" :rows="data.nodes" :by="(n) => n.node" />
				</Card>
			</div>
		</div>
		<Dialog v-if="viewed" :title="a.numbered(viewed.version)" wide @close="viewed = undefined" @submit="viewed = undefined">
			<Editor :model-value="viewed.text ?? ''" language="acl" :label="a.numbered(viewed.version)" readonly />
			<template #buttons><button>{{ t.common.close }}</button></template>
		</Dialog>
	</Page>
</template>
