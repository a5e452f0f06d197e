<script setup lang="ts">
// Admin users, who log in to the console and use the API on the dashboard listener.
import { changeOwnPassword, checkAdminPassword, setPassword } from '../access/password'
import { changeRole, roleField } from '../access/roles'
import { lacewing, node, unwrap, v3, type Schemas } from '../api'
import { ask } from '../feedback'
import { plain } from '../format'
import { can, enter, login, type Role } from '../login'
import { poll } from '../poll'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'
import Table, { type Column } from '../ui/Table.vue'

type User = Schemas['AdminUser']
const a = t.access
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/admins', { signal })), 30)
const isSelf = ({ username }: User) => login.value?.source !== 'oidc' && username === login.value?.username

const add = () =>
	ask({
		title: t.team.add_user,
		action: t.common.add,
		fields: {
			username: { label: t.login.username, required: true, trims: true, check: (name) => /^\.\.?$/.test(name) && t.team.only_dots, blame: /exist|name/ },
			password: { label: t.login.password, type: 'secret', required: true, check: checkAdminPassword, blame: /password/i },
			role: roleField(data.value!.roles_supported),
			tags: { label: a.note, placeholder: t.common.optional },
		},
		run: (values) => unwrap(lacewing.POST('/admins', { body: { ...values, role: values.role as Role } })).then(refresh).then(() => a.added(plain(values.username))),
	})
const role = (user: User) =>
	changeRole(user.username, user.role, data.value!.roles_supported, async (role) => {
		await unwrap(lacewing.PUT('/admins/{username}/role', { params: { path: { username: user.username } }, body: { role } }))
		if (isSelf(user)) enter({ ...login.value!, role })
		else await refresh()
	})
const password = (user: User) => (isSelf(user) ? changeOwnPassword() : setPassword(user.username, (password) => unwrap(node.PUT('/users/{name}/password', { params: { path: { name: user.username } }, body: { password } }))))
const remove = ({ username: name }: User) =>
	ask({
		title: a.delete_title(plain(name)),
		text: a.user_means,
		action: t.common.delete,
		danger: true,
		run: () => unwrap(v3.DELETE('/users/{name}', { params: { path: { name } } })).then(refresh).then(() => a.deleted(plain(name))),
	})

const columns: Column<User>[] = [
	{ id: 'username', head: t.login.username },
	{ id: 'role', head: t.roles.role },
	{ id: 'tags', head: a.note, text: (u) => plain(u.tags) || '–', from: 'm' },
]
</script>

<template>
	<Page :title="t.menu.admins" :about="t.about.admins" :error="error">
		<template v-if="can('admin') && data" #actions><button type="button" class="primary" @click="add"><Icon name="plus" />{{ t.team.add_user }}</button></template>
		<Card flush>
			<Table :label="t.menu.admins" :columns="columns" :rows="data?.items" :by="(u) => u.username">
				<template #username="{ row }"><Name :text="row.username" /> <span v-if="isSelf(row)" class="quiet">({{ a.you }})</span></template>
				<template #role="{ row }"><Badge :class="{ info: row.role === 'admin' }">{{ t.roles.names[row.role] }}</Badge></template>
				<template #actions="{ row }">
					<button v-if="can('admin')" type="button" class="plain" @click="role(row)">{{ t.roles.change }}</button>
					<button v-if="can('admin') || isSelf(row)" type="button" class="plain" @click="password(row)">{{ t.login.change }}</button>
					<button v-if="can('admin')" type="button" class="plain danger" :disabled="isSelf(row)" @click="remove(row)">{{ t.common.delete }}</button>
				</template>
			</Table>
		</Card>
		<Card :title="t.roles.title" flush>
			<ul class="list roles">
				<li v-for="(name, id) in t.roles.names" :key="id"><b>{{ name }}</b> <span class="grow quiet">{{ t.roles.details[id] }}</span></li>
			</ul>
		</Card>
	</Page>
</template>

<style>
.roles b { min-width: 90px; font-weight: 500; }
</style>
