<script setup lang="ts">
// API keys, which the EMQ APIs call applications. A key's secret is shown only on request.
import { shallowRef } from 'vue'
import { keyFields, permissionsOf } from '../access/roles'
import { lacewing, unwrap, v3, type Schemas } from '../api'
import { parseAddress } from '../cluster'
import { ask, attempt } from '../feedback'
import { moment, plain } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Copy from '../ui/Copy.vue'
import Dialog from '../ui/Dialog.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type Key = Schemas['ApiKey']
const a = t.access
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/api_keys', { signal })), 30)
const shown = shallowRef<{ id: string; secret: string }>()
const path = ({ id }: Key) => ({ params: { path: { appid: id } } })

// The console's own port takes API keys only for some APIs.
const apiPages = poll(async (signal) => {
	const [first] = await unwrap(v3.GET('/listeners', { signal }))
	const listener = first?.listeners.find(({ protocol }) => protocol.endsWith(':management'))
	if (!listener) return undefined
	const { host, port, wildcard } = parseAddress(listener.listen_on)
	return { port, url: `${listener.protocol.split(':')[0]}://${wildcard ? location.hostname : host}:${port}/api-docs/` }
}, 600).data

async function add() {
	let created: typeof shown.value
	await ask({
		title: t.team.add_key,
		action: t.common.add,
		fields: {
			id: { label: a.app_id, required: true, mono: true, trims: true, blame: /exist|\bID\b/ },
			name: { label: t.common.name, placeholder: t.common.optional },
			...keyFields(),
			expires: { label: a.until, type: 'date', hint: t.team.expires_hint, check: (day) => !!day && Date.parse(`${day}T23:59:59`) < Date.now() && t.team.in_past },
		},
		async run({ id, name, expires, ...permissions }) {
			const body = { id, name: name || id, ...permissionsOf(permissions), expires: expires ? new Date(`${expires}T23:59:59`).toISOString() : undefined }
			created = { id, ...(await unwrap(lacewing.POST('/api_keys', { body }))) }
			await refresh()
		},
	})
	shown.value = created
}
const show = (key: Key) =>
	attempt(async () => {
		const app = await unwrap(v3.GET('/apps/{appid}', path(key)))
		if (!('secret' in app)) throw new Error(t.common.errors.ont_found)
		shown.value = { id: key.id, secret: app.secret }
	})
const permissions = (key: Key) =>
	ask({
		title: t.roles.key_title(plain(key.id)),
		action: t.common.save,
		fields: keyFields(key),
		async warn() {
			const describe = (k: Key) => [...(k.roles ?? [k.role]).map((role) => t.roles.names[role]), ...(k.topics ?? []).map((filter) => plain(filter))].join(', ')
			const now = (await unwrap(lacewing.GET('/api_keys'))).items.find(({ id }) => id === key.id) ?? key
			return describe(now) !== describe(key) && t.roles.changed_meanwhile(describe(now))
		},
		run: (values) => unwrap(lacewing.PATCH('/api_keys/{id}', { params: { path: { id: key.id } }, body: permissionsOf(values, key) })).then(refresh).then(() => t.common.saved),
	})
const enable = ({ id }: Key, enabled: boolean) => unwrap(lacewing.PATCH('/api_keys/{id}', { params: { path: { id } }, body: { enabled } })).then(refresh)
const toggle = (key: Key) => (key.enabled ? ask({ title: a.off_title(plain(key.id)), text: a.off_means, action: a.turn_off, danger: true, run: () => enable(key, false) }) : attempt(() => enable(key, true)))
const remove = (key: Key) =>
	ask({ title: a.delete_title(plain(key.id)), text: a.app_means, action: t.common.delete, danger: true, run: () => unwrap(v3.DELETE('/apps/{appid}', path(key))).then(refresh).then(() => a.deleted(plain(key.id))) })

const columns: Column<Key>[] = [
	{ id: 'id', head: a.app_id, name: (k) => k.id },
	{ id: 'name', head: t.common.name, text: (k) => plain(k.name), from: 'm' },
	{ id: 'role', head: t.roles.title, wraps: true },
	{ id: 'enabled', head: t.clients.state },
	{ id: 'expires', head: a.until, text: (k) => (k.expires ? moment(k.expires) : a.never), wraps: true, from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.keys" :about="t.about.keys" :error="error">
		<template v-if="can('admin') && data" #actions><button type="button" class="primary" @click="add"><Icon name="plus" />{{ t.team.add_key }}</button></template>
		<Card flush>
			<Table :label="t.menu.keys" :columns="columns" :rows="data?.items" :by="(k) => k.id" :none="a.no_apps" icon="key">
				<template #role="{ row }">
					<Badge v-for="role in row.roles ?? [row.role]" :key="role" :class="{ info: role === 'admin' }">{{ t.roles.names[role] }}</Badge>
					<p v-if="row.topics" class="quiet small"><Name :text="row.topics.join(', ')" /></p>
					<p v-if="row.topics && row.roles?.includes('provisioner')" class="quiet small">{{ t.roles.not_provisioner }}</p>
				</template>
				<template #enabled="{ row }">
					<Badge v-if="row.expires && Date.parse(row.expires) < Date.now()" tone="warning">{{ t.certificates.expired }}</Badge>
					<Badge v-else :tone="row.enabled ? 'good' : 'off'">{{ row.enabled ? a.on : a.off }}</Badge>
				</template>
				<template v-if="can('admin')" #actions="{ row }">
					<button type="button" class="plain" @click="show(row)">{{ a.secret }}</button>
					<button type="button" class="plain" @click="permissions(row)">{{ t.roles.change_key }}</button>
					<button type="button" class="plain" @click="toggle(row)">{{ row.enabled ? a.turn_off : a.turn_on }}</button>
					<button type="button" class="plain danger" @click="remove(row)">{{ t.common.delete }}</button>
				</template>
			</Table>
		</Card>
		<Dialog v-if="shown" :title="t.team.secret_of(plain(shown.id))" @close="shown = undefined" @submit="shown = undefined">
			<p class="quiet">{{ t.team.secret_about }}</p>
			<Copy :text="shown.secret" />
			<p v-if="apiPages" class="quiet">{{ t.team.key_port(apiPages.port) }} <a :href="apiPages.url" target="_blank" rel="noreferrer">{{ apiPages.url }}</a></p>
			<template #buttons><button class="primary">{{ t.common.close }}</button></template>
		</Dialog>
	</Page>
</template>
