<script setup lang="ts">
// One device user, with its superuser flag and its access rules. A username can have rules without having a password here.
import { computed, useTemplateRef } from 'vue'
import Memberships from '../access/Memberships.vue'
import RuleList from '../access/RuleList.vue'
import { clientsOf } from '../actions'
import { lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { can } from '../login'
import { poll } from '../poll'
import { parameter, route, to } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const l = t.lists
const name = route.value.id
const kind = parameter<Schemas['DeviceUserKind']>('kind', 'username', ['client_id'])
const { data: found, error, refresh } = poll((signal) => unwrap(lacewing.GET('/device_users', { params: { query: { kind: kind.value, name } }, signal })), 15, [kind])
const data = computed(() => found.value && (found.value.items[0] ?? null))
const memberships = useTemplateRef('memberships')
const ban = poll(async (signal) => (await unwrap(lacewing.GET('/bans', { params: { query: { type: kind.value, value: name } }, signal }))).items[0], 15, [kind]).data

function setSuperuser(superuser: boolean) {
	const action = superuser ? l.promote : l.demote
	return ask({
		title: action,
		text: superuser ? l.promote_means : l.demote_means,
		action,
		danger: superuser,
		fields: superuser ? undefined : { disconnect: { label: t.devices.disconnect, type: 'flag', value: 'true' } },
		async run({ disconnect }) {
			await unwrap(lacewing.PUT('/device_users/superuser', { params: { query: { kind: kind.value } }, body: { name, superuser, disconnect: disconnect === 'true' } }))
			await refresh()
			return l.flag_saved
		},
	})
}
</script>

<template>
	<Page :name="name" parent="devices" :error="error">
		<template #status>
			<Badge v-if="data?.superuser" tone="warning">{{ l.superuser }}</Badge>
			<a v-if="ban" :href="to('bans', '', { q: name })"><Badge tone="critical">{{ t.devices.banned }}</Badge></a>
		</template>
		<template #actions>
			<a v-if="can('viewer')" class="button" :href="kind === 'username' ? clientsOf(name) : to('client', name)">{{ kind === 'username' ? t.events.clients : t.now.next.client }}</a>
			<button v-if="data && !data.file && can('admin')" type="button" @click="setSuperuser(!data.superuser)">{{ data.superuser ? l.demote : l.promote }}</button>
		</template>
		<Notice v-if="data === null">{{ l.no_password }}</Notice>
		<Notice v-if="data && !found?.plugin_loaded" tone="warning">{{ t.devices.unused(kind === 'username' ? 'emqx_auth_username' : 'emqx_auth_clientid') }}</Notice>
		<Notice v-if="data?.file">{{ t.devices.from_file(data.file) }}</Notice>
		<Notice v-if="data?.superuser" tone="warning">{{ l.bypasses }}</Notice>
		<template v-if="kind === 'username' && name">
			<RuleList :username="name" :is-member="!!memberships?.total" />
			<Memberships ref="memberships" :username="name" />
		</template>
		<Notice v-else>{{ l.by_username }}</Notice>
	</Page>
</template>
