<script setup lang="ts">
// The passwords that the broker stores for MQTT clients, by username or by client ID.
import { computed, reactive, ref, watch } from 'vue'
import { findMemberships } from '../access/groups'
import Import from '../access/Import.vue'
import { lineOf } from '../access/lists'
import { checkLeftoverSessions, checkSpaces, checkTenantPrefix } from '../access/names'
import { replaceDefaultPassword, setDevicePassword } from '../access/password'
import { withPending } from '../actions'
import { download, lacewing, orNull, unwrap, type Schemas } from '../api'
import { cluster, openEndpoints } from '../cluster'
import { ask, attempt } from '../feedback'
import { count, plain } from '../format'
import { can } from '../login'
import { requireLogin } from '../overview/checklist'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { pollPlugins, setLoaded, switchPlugin } from '../settings/plugins'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Pager from '../ui/Pager.vue'
import SearchBox from '../ui/SearchBox.vue'
import Segments from '../ui/Segments.vue'
import Table, { type Column } from '../ui/Table.vue'

const d = t.devices
const size = 50
const kind = parameter<Schemas['DeviceUserKind']>('kind', 'username', ['client_id'])
const q = parameter('q', '')
const cursors = ref<string[]>([])
watch([kind, q], () => (cursors.value = []), { flush: 'sync' })
const { data, error, refresh } = poll(
	(signal) => unwrap(lacewing.GET('/device_users', { params: { query: { kind: kind.value, q: q.value || undefined, cursor: cursors.value.at(-1), limit: size } }, signal })),
	15,
	[kind, q, () => cursors.value.at(-1)],
)
// A provisioner may not read the state of the cluster.
const plugins = can('viewer') ? pollPlugins() : undefined
const setup = can('viewer') ? cluster().setup : undefined
const isOpen = computed(() => !!setup && !!openEndpoints()?.length)
const plugin = computed(() => (kind.value === 'username' ? 'emqx_auth_username' : 'emqx_auth_clientid'))
const unloaded = computed(() => plugins?.data.value?.find(({ name, off }) => name === plugin.value && off.length))
/** Whether the responding node checks no login against these users. Unlike `unloaded`, every role can read it. */
const isUnused = computed(() => data.value?.plugin_loaded === false)
const params = () => ({ query: { kind: kind.value } })
const importing = ref(false)

const endpoints = () => setup?.data.value?.endpoints ?? []
/** Whether no node has an authentication plugin, so that the first user has to load one. */
const isFirst = computed(() => endpoints().length > 0 && endpoints().every((e) => e.no_plugin))

/** Describes the access rules that are stored for a name, which exist independently of its user. It returns '' if there are none. */
async function rulesOf(username: string): Promise<string> {
	const list = kind.value === 'username' ? await unwrap(lacewing.GET('/acl/user', { params: { query: { username } } })).catch(orNull) : null
	const lines = list?.rules.map((r) => lineOf({ ...r, topic: plain(r.topic) })) ?? []
	return (lines.length > 5 ? [...lines.slice(0, 5), t.events.others(count(lines.length - 5))] : lines).join('; ')
}

/** Names the groups of a name, whose memberships exist independently of its user too. It returns '' if there are none. */
async function groupsOf(username: string): Promise<string> {
	if (kind.value !== 'username') return ''
	const { items, total } = await findMemberships({ username, limit: 5 })
	return [items.map(({ group }) => plain(group)).join(', '), total > items.length && t.events.others(count(total - items.length))].filter(Boolean).join(' ')
}

async function add() {
	await Promise.all([setup?.refresh(), refresh()])
	const loads = isFirst.value
	if (loads && !(await replaceDefaultPassword())) return
	const connected = endpoints().reduce((sum, e) => sum + (e.clients_without_login ?? 0), 0)
	const warnings = [loads && d.first, loads && connected > 0 && d.first_locks_out(count(connected)), !loads && isUnused.value && d.unused(plugin.value), !loads && isOpen.value && d.anonymous]
	return ask({
		title: d.add,
		text: warnings.filter(Boolean).join(' '),
		action: t.common.add,
		danger: loads && connected > 0,
		fields: { name: { label: t.access.kinds[kind.value], required: true, mono: true, trims: true, blame: /exists|name/ }, password: { label: t.login.password, type: 'secret', required: true, blame: /password/i } },
		async warn({ name, password }) {
			const [rules, groups, ...hints] = await Promise.all([rulesOf(name), groupsOf(name), checkLeftoverSessions(kind.value, name), checkTenantPrefix(name)])
			return [rules && d.has_rules(rules), groups && d.has_groups(groups), ...hints, checkSpaces(password)].filter(Boolean).join(' ')
		},
		async run(body) {
			await unwrap(lacewing.POST('/device_users', { params: params(), body }))
			if (loads) await setLoaded(plugin.value, { loaded: true })
			await Promise.all([refresh(), plugins?.refresh(), setup?.refresh()])
			return isUnused.value ? d.added_unused(plain(body.name)) : t.access.added(plain(body.name))
		},
	})
}

/** Asks before it deletes users, and offers to keep their sessions. */
async function removeUsers(names: string[], subject: string, means: string) {
	const send = (options: Omit<Schemas['DeviceUserNames'], 'names'>) => unwrap(lacewing.POST('/device_users/delete', { params: params(), body: { names, ...options } }))
	const trial = await send({ end_sessions: true, dry_run: true })
	const uncounted = trial.pending_nodes.length ? d.sessions_uncounted(trial.pending_nodes.join(', ')) : ''
	const hint = `${d.sessions_lost(count(trial.sessions ?? 0), count(trial.messages ?? 0))} ${uncounted}`.trim()
	await ask({
		title: t.access.delete_title(subject),
		text: `${means} ${d.retained_stay}`,
		action: t.common.delete,
		danger: true,
		fields: { endSessions: { label: d.end_sessions, hint, type: 'flag', value: 'true' } },
		async run({ endSessions }) {
			const result = await send({ end_sessions: endSessions === 'true' })
			// The dialog stays open, because only a repeated request ends the sessions on those nodes.
			if (endSessions === 'true' && result.pending_nodes.length) {
				await refresh()
				throw new Error(d.sessions_remain(result.pending_nodes.join(', ')))
			}
			for (const name of names) chosen.delete(name)
			await refresh()
			return withPending(t.access.deleted(subject), result)
		},
	})
}
const remove = (name: string) =>
	attempt(async () => {
		const [rules, groups] = await Promise.all([rulesOf(name), groupsOf(name)])
		await removeUsers([name], plain(name), [d.delete_means, rules && d.delete_rules(rules), groups && d.delete_groups(groups)].filter(Boolean).join(' '))
	})

const removeHidden = (name: string) =>
	ask({
		title: t.access.delete_title(plain(name)),
		text: d.delete_hidden_means,
		action: t.common.delete,
		danger: true,
		async run() {
			const result = await unwrap(lacewing.POST('/device_users/delete', { params: params(), body: { names: [name] } }))
			await refresh()
			return withPending(t.access.deleted(plain(name)), result)
		},
	})

const maxChosen = 10_000 // as many as one request can delete
const chosen = reactive(new Set<string>())
watch([kind, q], () => chosen.clear())
const chooseAll = () =>
	attempt(async () => {
		const query = { kind: kind.value, q: q.value || undefined, limit: 1000 }
		const names: string[] = []
		let cursor: string | undefined
		do {
			const page = await unwrap(lacewing.GET('/device_users', { params: { query: { ...query, cursor } } }))
			names.push(...page.items.filter(({ file }) => !file).map(({ name }) => name))
			cursor = page.next
		} while (cursor && names.length < maxChosen)
		if (query.kind === kind.value && query.q === (q.value || undefined)) for (const name of names) chosen.add(name)
	})
const removeChosen = () =>
	attempt(() => removeUsers([...chosen], d.found(chosen.size, count(chosen.size)), kind.value === 'username' ? `${d.delete_chosen_means} ${d.delete_chosen_rules}` : d.delete_chosen_means))

const exportAll = () =>
	ask({
		title: d.export_title,
		text: d.export_means,
		action: t.common.export,
		fields: { format: { label: d.format, choices: { csv: 'CSV', json: 'JSON' }, value: 'csv' } },
		async run({ format }) {
			await download(lacewing.GET('/device_users/export', { params: { query: { kind: kind.value, format: format as 'csv' | 'json' } }, parseAs: 'blob' }), `device-users.${format}`)
		},
	})

const columns = computed((): Column<Schemas['DeviceUser']>[] => [
	{ id: 'name', head: t.access.kinds[kind.value] },
	{ id: 'superuser', head: t.menu.acl, text: (u) => (u.superuser ? t.lists.superuser : isUnused.value ? d.not_in_effect : t.lists.apply), from: 'm' },
	{ id: 'algorithm', head: d.hash, text: (u) => u.algorithm, from: 'm' },
])
</script>

<template>
	<Page :title="t.menu.devices" :about="t.about.devices" :error="error">
		<template v-if="can('provisioner')" #actions>
			<button v-if="can('admin')" type="button" @click="exportAll"><Icon name="download" />{{ t.common.export }}</button>
			<button type="button" @click="importing = true"><Icon name="upload" />{{ d.import }}</button>
			<button type="button" class="primary" @click="add"><Icon name="plus" />{{ d.add }}</button>
		</template>
		<Notice v-if="isFirst && !isOpen && data?.total === 0">{{ d.no_logins }}</Notice>
		<Notice v-if="data?.file">{{ d.from_file(data.file) }}</Notice>
		<Notice v-if="unloaded" :tone="data?.total ? 'warning' : 'info'">
			{{ d.unloaded(unloaded.name) }}
			<template v-if="can('admin')" #actions><button type="button" @click="switchPlugin(unloaded.name, true).then(plugins?.refresh)">{{ d.load }}</button></template>
		</Notice>
		<Notice v-else-if="isUnused && !plugins" tone="warning">{{ d.unused(plugin) }}</Notice>
		<Notice v-if="isOpen" tone="warning">
			{{ d.anonymous }}
			<template v-if="can('admin')" #actions><button type="button" @click="requireLogin">{{ t.start.actions.anonymous }}</button></template>
		</Notice>
		<Card flush>
			<template #head>
				<SearchBox v-model="q" :label="d.search" />
				<Segments v-model="kind" :label="t.access.what" :choices="d.kinds" />
			</template>
			<template v-if="data" #actions>
				<span class="quiet" role="status">{{ chosen.size ? d.chosen(count(chosen.size), count(data.total)) : d.found(data.total, count(data.total)) }}</span>
				<button v-if="can('provisioner') && chosen.size < data.total && data.total <= maxChosen" type="button" class="plain" @click="chooseAll">{{ d.choose_all }}</button>
				<button v-if="chosen.size" type="button" class="plain" @click="chosen.clear()">{{ d.choose_none }}</button>
				<button v-if="chosen.size" type="button" class="danger" @click="removeChosen">{{ d.delete_chosen }}</button>
			</template>
			<Table :label="t.menu.devices" :columns="columns" :rows="data?.items" :by="(u) => u.name" :none="q ? d.no_match : d.none" icon="device">
				<template #name="{ row }">
					<span class="pick">
						<input v-if="can('provisioner')" type="checkbox" :disabled="!!row.file" :checked="chosen.has(row.name)" :aria-label="t.clients.choose(row.name)" @change="chosen.delete(row.name) || chosen.add(row.name)" />
						<a :href="to('device', row.name, { kind: kind === 'username' ? undefined : kind })"><Name :text="row.name" /></a>
						<Badge v-if="row.file" :title="row.file">{{ d.read_only }}</Badge>
						<Badge v-if="row.hides_stored_user" tone="warning">{{ d.hides }}</Badge>
					</span>
				</template>
				<template v-if="can('provisioner')" #actions="{ row }">
					<button v-if="row.hides_stored_user" type="button" class="plain danger" @click="removeHidden(row.name)">{{ d.delete_hidden }}</button>
					<template v-else-if="!row.file && (can('admin') || !row.superuser)">
						<button type="button" class="plain" @click="setDevicePassword(kind, row.name)">{{ t.login.change }}</button>
						<button type="button" class="plain danger" @click="remove(row.name)">{{ t.common.delete }}</button>
					</template>
				</template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
		<Import v-if="importing" :kind="kind" @close="((importing = false), refresh())" />
	</Page>
</template>
