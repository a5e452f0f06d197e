<script setup lang="ts">
// The passwords that the broker stores for MQTT clients, by username or by client ID.
import { computed, ref, watch } from 'vue'
import Import from '../access/Import.vue'
import { setPassword } from '../access/password'
import { download, lacewing, unwrap, type Schemas } from '../api'
import { cluster, openEndpoints } from '../cluster'
import { ask } from '../feedback'
import { count, plain } from '../format'
import { can } from '../login'
import { requireLogin } from '../overview/checklist'
import { poll } from '../poll'
import { parameter, to } from '../route'
import { pollPlugins, setLoaded, switchPlugin } from '../settings/plugins'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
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
const plugins = pollPlugins()
const plugin = computed(() => (kind.value === 'username' ? 'emqx_auth_username' : 'emqx_auth_clientid'))
const unloaded = computed(() => plugins.data.value?.find(({ name, off }) => name === plugin.value && off.length))
const params = () => ({ query: { kind: kind.value } })
const importing = ref(false)

const endpoints = () => cluster().setup.data.value?.endpoints ?? []
/** Whether no node has an authentication plugin, so that the first user has to load one. */
const isFirst = computed(() => endpoints().length > 0 && endpoints().every((e) => e.no_plugin))

async function add() {
	await cluster().setup.refresh()
	const loads = isFirst.value
	const connected = endpoints().reduce((sum, e) => sum + (e.clients_without_login ?? 0), 0)
	const warnings = [loads && d.first, loads && connected > 0 && d.first_locks_out(count(connected)), !loads && openEndpoints()?.length && d.anonymous]
	return ask({
		title: d.add,
		text: warnings.filter(Boolean).join(' '),
		action: t.common.add,
		danger: loads && connected > 0,
		fields: { name: { label: t.access.kinds[kind.value], required: true, mono: true, blame: /exists|name/ }, password: { label: t.login.password, type: 'secret', required: true, blame: /password/i } },
		async run(body) {
			await unwrap(lacewing.POST('/device_users', { params: params(), body }))
			if (loads) await setLoaded(plugin.value, { loaded: true })
			await Promise.all([refresh(), plugins.refresh(), cluster().setup.refresh()])
			return t.access.added(plain(body.name))
		},
	})
}
const password = (name: string) => setPassword(name, (password) => unwrap(lacewing.PUT('/device_users', { params: params(), body: { name, password } })))
const remove = (name: string) =>
	ask({
		title: t.access.delete_title(plain(name)),
		text: d.delete_means,
		action: t.common.delete,
		danger: true,
		run: () => unwrap(lacewing.DELETE('/device_users', { params: { query: { kind: kind.value, name } } })).then(refresh).then(() => t.access.deleted(plain(name))),
	})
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
	{ id: 'name', head: t.access.kinds[kind.value], name: (u) => u.name, link: (u) => to('device', u.name, { kind: kind.value === 'username' ? undefined : kind.value }) },
	{ id: 'superuser', head: t.menu.acl, text: (u) => (u.superuser ? t.lists.superuser : t.lists.apply), from: 'm' },
	{ id: 'algorithm', head: d.hash, text: (u) => u.algorithm, from: 'm' },
])
</script>

<template>
	<Page :title="t.menu.devices" :about="t.about.devices" :error="error">
		<template v-if="can('admin')" #actions>
			<button type="button" @click="exportAll"><Icon name="download" />{{ t.common.export }}</button>
			<button type="button" @click="importing = true"><Icon name="upload" />{{ d.import }}</button>
			<button type="button" class="primary" @click="add"><Icon name="plus" />{{ d.add }}</button>
		</template>
		<Notice v-if="isFirst && !openEndpoints()?.length">{{ d.no_logins }}</Notice>
		<Notice v-if="unloaded" :tone="data?.total ? 'warning' : 'info'">
			{{ d.unloaded(unloaded.name) }}
			<template v-if="can('admin')" #actions><button type="button" @click="switchPlugin(unloaded.name, true).then(plugins.refresh)">{{ d.load }}</button></template>
		</Notice>
		<Notice v-if="openEndpoints()?.length" tone="warning">
			{{ d.anonymous }}
			<template v-if="can('admin')" #actions><button type="button" @click="requireLogin">{{ t.start.actions.anonymous }}</button></template>
		</Notice>
		<Card flush>
			<template #head>
				<SearchBox v-model="q" :label="d.search" />
				<Segments v-model="kind" :label="t.access.what" :choices="d.kinds" />
			</template>
			<template #actions><span v-if="data" class="quiet" role="status">{{ d.found(data.total, count(data.total)) }}</span></template>
			<Table :label="t.menu.devices" :columns="columns" :rows="data?.items" :by="(u) => u.name" :none="q ? d.no_match : d.none" icon="device">
				<template v-if="can('admin')" #actions="{ row }">
					<button type="button" class="plain" @click="password(row.name)">{{ t.login.change }}</button>
					<button type="button" class="plain danger" @click="remove(row.name)">{{ t.common.delete }}</button>
				</template>
			</Table>
			<Pager v-model="cursors" :size="size" :page="data" />
		</Card>
		<Import v-if="importing" :kind="kind" @close="((importing = false), refresh())" />
	</Page>
</template>
