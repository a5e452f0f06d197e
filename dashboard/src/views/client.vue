<script setup lang="ts">
// One client: its status, events, queue, subscriptions and session, and the actions on it.
import { computed, useTemplateRef } from 'vue'
import { act, addBan, type Action } from '../actions'
import { unwrap, lacewing, orNull, v3, type Schemas } from '../api'
import { full, trend } from '../columns'
import { bytes, count, millis, fromBase64, moment, plain, preview, rate, since, span } from '../format'
import Events from '../parts/Events.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Table, { type Column } from '../ui/Table.vue'
import Trace from '../parts/Trace.vue'
import { poll } from '../poll'
import { route, to } from '../route'
import { ask } from '../feedback'
import { can } from '../login'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'

const id = route.value.id
const path = { client_id: id }
// A client without a session can still have events, such as rejected logins.
const isDots = id === '.' || id === '..' // a browser removes such a segment from a URL
const { data, error, refresh } = poll(async (signal) => (isDots ? null : unwrap(lacewing.GET('/clients/{client_id}', { params: { path }, signal })).catch(orNull)))
const queue = poll(async (signal) => can('operator') && !isDots && unwrap(lacewing.GET('/clients/{client_id}/queue', { params: { path, query: { limit: 10 } }, signal })).catch(orNull))
const subscriptions = poll((signal) => unwrap(lacewing.GET('/subscriptions', { params: { query: { client_id: id, limit: 200 } }, signal })), 10)
const hostOf = (address: string) => address.replace(/:\d+$/, '').replace(/[[\]]/g, '')
const ban = poll(async (signal) => {
	const find = async (query: { type?: Schemas['BanType']; value?: string; address?: string }) => (await unwrap(lacewing.GET('/bans', { params: { query: { ...query, limit: 1 } }, signal }))).items[0]
	// A banned client often has no session, and then only its events know its username and its address.
	const events = data.value === null ? (await unwrap(lacewing.GET('/events', { params: { query: { client_id: id, limit: 10 } }, signal }))).items : []
	const { username, address } = data.value ?? events.find((e) => e.address) ?? {}
	const ip = address && hostOf(address)
	return (await find({ type: 'client_id', value: id })) || (username && (await find({ type: 'username', value: username }))) || (ip && /^[\d.]+$|:/.test(ip) && (await find({ address: ip })))
}, 15, [() => data.value === null, () => data.value?.username, () => data.value?.address])

const past = useTemplateRef('past')
function after() {
	for (const part of [refresh, queue.refresh, subscriptions.refresh, ban.refresh, past.value?.refresh]) part?.()
}

const c = t.clients
const p = t.client
const tiles = computed((): Fact[] => {
	const d = data.value!
	return [
		{ name: c.queue, value: count(d.queue), note: [d.queue_bytes && bytes(d.queue_bytes), d.max_queue && p.limit(count(d.max_queue)), trend(d)].filter(Boolean).join(' · '), bad: full(d) },
		{ name: c.dropped, value: count(d.dropped), about: c.about.dropped, bad: d.dropped > 0 && full(d) },
		{ name: p.window, value: count(d.inflight), note: d.max_inflight ? p.limit(count(d.max_inflight)) : '', about: p.about.window, bad: d.connected && d.max_inflight > 0 && d.inflight >= d.max_inflight },
		{ name: c.ack_time, value: millis(d.ack_time), about: c.about.ack_time },
		{ name: c.in, value: rate(d.in), note: d.connected ? p.in_total(bytes(d.bytes_in ?? 0)) : '', about: c.about.in },
		{ name: c.out, value: rate(d.out), note: d.connected ? p.in_total(bytes(d.bytes_out ?? 0)) : '', about: c.about.out },
	]
})
const facts = computed(() => {
	const d = data.value!
	const all: (Fact | false)[] = [
		{ name: c.username, client: d.username },
		{ name: c.address, client: d.address },
		{ name: c.node, client: d.node },
		{ name: p.listener, client: d.listener },
		{ name: p.protocol, value: d.protocol },
		d.connected && { name: p.keepalive, value: d.keepalive ? span(d.keepalive) : p.never },
		{ name: c.reconnects, value: count(d.reconnects), about: c.about.reconnects },
		{ name: p.session, value: d.persistent ? (d.expiry === undefined ? p.forever : p.outlives(span(d.expiry))) : p.ends },
		{ name: p.session_since, value: moment(d.session_since) },
		!!d.withheld && { name: p.withheld, value: count(d.withheld) },
		!!d.last_withheld && { name: p.last_withheld, client: d.last_withheld },
		!!d.queue_on_disk && { name: p.on_disk, value: count(d.queue_on_disk) },
		d.queue > 0 && { name: c.age, value: span(d.age), about: c.about.age },
		{ name: p.will, client: d.will_topic },
		!!d.certificate && { name: p.certificate, client: d.certificate },
		!!d.mountpoint && { name: p.mountpoint, client: d.mountpoint },
		!!d.superuser && { name: p.superuser, value: p.yes },
	]
	return all.filter((fact) => fact !== false).filter((fact) => (fact.value ?? fact.client) !== undefined)
})
const queued = computed(() => queue.data.value || undefined)

const actions = computed((): Action[] => (!data.value || !can('operator') ? [] : data.value.connected ? ['kick', 'ban', 'end_session'] : ['ban', 'end_session']))

/** A client whose ID the broker has assigned returns with another ID, so its ban needs its username or its address. */
function start(action: Action) {
	const { username, address = '' } = data.value!
	if (action !== 'ban' || !/^auto[a-z2-7]{16}$/.test(id)) return act(action, { client_ids: [id] }, 1)
	return username ? addBan('username', username) : addBan('ip_address', hostOf(address))
}

const unsubscribe = (filter: string) =>
	ask({
		title: p.unsubscribe_title,
		text: p.unsubscribe_means(plain(filter)),
		action: p.unsubscribe,
		danger: true,
		run: () => unwrap(v3.POST('/mqtt/unsubscribe', { body: { client_id: id, topic: filter } })).then(subscriptions.refresh),
	})

const messages: Column<Schemas['StoredMessage']>[] = [
	{ id: 'at', head: p.waits, text: (m) => since(m.at) },
	{ id: 'topic', head: t.topics.topic, name: (m) => m.topic, link: (m) => to('topics', m.topic) },
	{ id: 'payload', head: p.payload, name: (m) => preview(fromBase64(m.payload)) },
	{ id: 'size', head: t.trace.size, text: (m) => bytes(m.size), numeric: true, from: 'm' },
	{ id: 'qos', head: 'QoS', text: (m) => count(m.qos), numeric: true, from: 'm' },
	{ id: 'from', head: p.from, name: (m) => m.from, link: (m) => to('client', m.from), from: 'm' },
]
const filters: Column<Schemas['Subscription']>[] = [
	{ id: 'filter', head: t.queues.filter, wraps: true },
	{ id: 'qos', head: 'QoS', text: (s) => s.qos + (s.no_local ? ` · ${p.no_local}` : '') },
]
</script>

<template>
	<Page :name="id" parent="clients" :error="error">
		<template #status>
			<Badge v-if="data" :tone="data.connected ? 'good' : 'off'">{{ (data.connected ? p.on : p.off)(since(data.since)) }}</Badge>
			<a v-if="ban.data.value" :href="to('bans', '', { q: ban.data.value.value })"><Badge tone="critical">{{ p.banned }}</Badge></a>
		</template>
		<template #actions>
			<a class="button" :href="to('explain', '', { receiver: id })">{{ p.why }}</a>
			<button v-for="action in actions" :key="action" type="button" :class="{ danger: action !== 'kick' }" @click="start(action).then(after)">{{ t.actions[action].verb }}</button>
		</template>
		<Notice v-if="data?.kept" tone="warning">
			{{ p.kept(count(data.kept.messages - (data.kept.withheld ?? 0))) }} {{ data.kept.on_disk ? p.kept_on_disk(count(data.kept.on_disk)) : '' }}
			{{ data.kept.drop_at ? p.kept_until(moment(data.kept.drop_at)) : p.kept_for_now }}
			{{ data.kept.withheld ? p.kept_withheld(count(data.kept.withheld)) : '' }}
		</Notice>
		<Facts v-if="data" :facts="tiles" tiles />
		<Card v-else-if="data === null" flush><Empty icon="cable" :text="isDots ? p.dots : p.no_session" /></Card>
		<div :class="data ? 'split reverse' : 'stack'">
			<div class="stack">
				<Card :title="t.menu.events" flush><Events ref="past" :client="id" :size="8" /></Card>
				<Card v-if="data" :title="t.menu.subscriptions" flush>
					<Table :label="t.menu.subscriptions" :columns="filters" :rows="subscriptions.data.value?.items" :by="(s) => s.filter" :none="p.no_subscriptions" limited>
						<template #filter="{ row }"><Name :text="row.filter" /> <Badge v-if="row.suspended" tone="warning" :title="t.client.suspended_about">{{ t.client.suspended }}</Badge><Badge v-else-if="row.denied" tone="warning" :title="t.client.denied_about">{{ t.client.denied }}</Badge></template>
						<template v-if="can('operator')" #actions="{ row }"><button type="button" class="plain" @click="unsubscribe(row.filter)">{{ p.unsubscribe }}</button></template>
					</Table>
					<div v-if="subscriptions.data.value?.next" class="foot bar">
						<span class="quiet">{{ t.common.rows('1', count(subscriptions.data.value.items.length), count(subscriptions.data.value.total)) }}</span>
						<a class="end" :href="to('subscriptions', '', { client_id: id })">{{ p.all_subscriptions }}</a>
					</div>
				</Card>
			</div>
			<Card v-if="data" :title="p.connection"><Facts :facts="facts" /></Card>
		</div>
		<Card v-if="data && queued?.total" :title="p.next(count(queued.items.length), count(queued.total))" flush>
			<Table :label="c.queue" :columns="messages" :rows="queued.items" :by="(m) => String(queued!.items.indexOf(m))" />
		</Card>
		<Trace v-if="can('operator')" :client="id" />
	</Page>
</template>
