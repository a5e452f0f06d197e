<script setup lang="ts">
// The members of an access group, or the groups of a username.
import { computed, ref } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { ask } from '../feedback'
import { fromLocalInput, moment, plain, toLocalInput } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { to } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import Table, { type Column } from '../ui/Table.vue'
import { changeGroups, findMemberships, linkToGroup, refreshAtExpiry } from './groups'

type Membership = Schemas['GroupMembership']
const { group, username } = defineProps<{ group?: string; username?: string }>()
const g = t.groups
const size = 50
const title = group ? g.members : g.tab
const addText = group ? g.add_member : g.join
const cursors = ref<string[]>([])
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/acl/memberships', { params: { query: { group, username, cursor: cursors.value.at(-1), limit: size } }, signal })), 15, [() => cursors.value.at(-1)])
refreshAtExpiry(data, refresh)
defineExpose({ total: computed(() => data.value?.total) })

const expiryOf = (until?: string) => (until ? moment(until) : t.access.never)
const untilField = (until?: string) => ({ label: g.until, type: 'datetime-local', value: toLocalInput(until), hint: g.until_hint, blame: /in the past/ })
const findStored = async ({ group, username }: Membership) => (await findMemberships({ group, username })).items[0]
const store = (m: Membership) => apply({ name: m.group, add_members: [{ username: m.username, until: m.until }] })
const entered = ({ other, until }: Record<'other' | 'until', string>): Membership => ({ group: group ?? other, username: username ?? other, until: fromLocalInput(until) })

async function apply(change: Schemas['GroupChange']) {
	const text = await changeGroups(change)
	await refresh()
	return text
}
const add = () =>
	ask({
		title: addText,
		text: g.join_means,
		action: t.common.add,
		fields: {
			other: { label: group ? t.clients.username : g.group, required: true, mono: true, trims: true, blame: /does not exist/ },
			until: untilField(),
		},
		confirmation: g.replace_expiry,
		async warn(values) {
			const m = entered(values)
			const old = await findStored(m)
			return old && expiryOf(old.until) !== expiryOf(m.until) && g.already_member(plain(m.username), plain(m.group), expiryOf(old.until), expiryOf(m.until))
		},
		run: (values) => store(entered(values)),
	})
const edit = (m: Membership) =>
	ask({
		title: g.edit_title(plain(m.username), plain(m.group)),
		action: t.common.save,
		fields: { until: untilField(m.until) },
		async warn() {
			const now = await findStored(m)
			return now ? now.until !== m.until && g.changed_meanwhile(expiryOf(now.until)) : g.ended_meanwhile
		},
		run: ({ until }) => store({ ...m, until: fromLocalInput(until, m.until) }),
	})
const remove = (m: Membership) =>
	ask({ title: g.remove_title(plain(m.username), plain(m.group)), text: g.remove_means, action: g.remove, danger: true, run: () => apply({ name: m.group, remove_members: [m.username] }) })

const columns: Column<Membership>[] = [
	group ? { id: 'username', head: t.clients.username, name: (m) => m.username, link: (m) => to('device', m.username) } : { id: 'group', head: g.group, name: (m) => m.group, link: (m) => linkToGroup(m.group) },
	{ id: 'until', head: g.until, text: (m) => expiryOf(m.until), wraps: true },
]
</script>

<template>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Card :title="title" flush>
		<template v-if="can('provisioner')" #actions><button type="button" @click="add"><Icon name="plus" />{{ addText }}</button></template>
		<Table :label="title" :columns="columns" :rows="data?.items" :by="(m) => m.group + '\n' + m.username" :none="group ? g.no_members : g.no_groups" icon="shield">
			<template v-if="can('provisioner')" #actions="{ row }">
				<button type="button" class="plain" @click="edit(row)">{{ t.common.edit }}</button>
				<button type="button" class="plain" @click="remove(row)">{{ g.remove }}</button>
			</template>
		</Table>
		<Pager v-model="cursors" :size="size" :page="data" />
	</Card>
</template>
