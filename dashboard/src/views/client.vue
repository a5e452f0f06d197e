<script setup lang="ts">
// One client: its status, events, queue, subscriptions and session, and the actions on it.
import { computed, useTemplateRef } from 'vue'
import { act, type Action } from '../actions'
import { unwrap, lacewing, ApiError, v3, type Schemas } from '../api'
import { full, trend } from '../columns'
import { bytes, count, millis, moment, payload, plain, rate, since, span } from '../format'
import Events from '../parts/Events.vue'
import Facts, { type Fact } from '../parts/Facts.vue'
import Name from '../parts/Name.vue'
import Table, { type Column } from '../parts/Table.vue'
import Trace from '../parts/Trace.vue'
import { poll } from '../poll'
import { route, to } from '../route'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const id = route.value.id
const path = { client_id: id }
// A client without a session can still have events, such as rejected logins.
const orNone = (fault: ApiError) => {
	if (fault.status === 404) return null
	throw fault
}
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/clients/{client_id}', { params: { path }, signal })).catch(orNone))
const queue = poll((signal) => unwrap(lacewing.GET('/clients/{client_id}/queue', { params: { path, query: { limit: 10 } }, signal })).catch(orNone))
const subscriptions = poll((signal) => unwrap(lacewing.GET('/subscriptions', { params: { query: { client_id: id, limit: 200 } }, signal })), 10)

const past = useTemplateRef('past')
function after() {
	for (const part of [refresh, queue.refresh, subscriptions.refresh, past.value?.refresh]) part?.()
}

const c = t.clients
const p = t.client
const facts = computed((): Fact[][] => {
	const d = data.value
	if (!d) return []
	const now: Fact[] = [
		{ name: c.queue, value: d.max_queue ? p.of(count(d.queue), count(d.max_queue)) : count(d.queue), bad: full(d) },
		{ name: c.trend, value: trend(d) || '–' },
		{ name: c.age, value: span(d.age), about: c.about.age },
		{ name: c.dropped, value: count(d.dropped), about: c.about.dropped, bad: d.dropped > 0 && full(d) },
		{ name: p.window, value: p.of(count(d.inflight), count(d.max_inflight)), about: p.about.window, bad: d.connected && d.max_inflight > 0 && d.inflight >= d.max_inflight },
		{ name: c.ack_time, value: millis(d.ack_time), about: c.about.ack_time },
		{ name: c.in, value: rate(d.in), about: c.about.in },
		{ name: c.out, value: rate(d.out), about: c.about.out },
		{ name: c.reconnects, value: count(d.reconnects), about: c.about.reconnects },
		{ name: c.username, client: d.username },
		{ name: c.address, client: d.address },
		{ name: c.node, client: d.node },
	]
	const session: (Fact | false)[] = [
		{ name: p.will, client: d.will_topic },
		{ name: p.session, value: d.persistent ? (d.expiry === undefined ? p.forever : p.outlives(span(d.expiry))) : p.ends },
		{ name: p.session_since, value: moment(d.session_since) },
		{ name: p.listener, client: d.listener },
		{ name: p.protocol, value: d.protocol ?? '–' },
		d.connected && { name: p.keepalive, value: d.keepalive ? span(d.keepalive) : p.never },
		{ name: p.bytes, value: `${bytes(d.bytes_in)} / ${bytes(d.bytes_out)}` },
		!!d.certificate && { name: p.certificate, client: d.certificate },
		!!d.mountpoint && { name: p.mountpoint, client: d.mountpoint },
		!!d.superuser && { name: p.superuser, value: p.yes },
	]
	return [now, session.filter((fact) => fact !== false)]
})

const actions = computed((): Action[] => (data.value?.connected ? ['kick', 'ban', 'end_session'] : ['ban', 'end_session']))

async function unsubscribe(filter: string) {
	if ((await confirmAction({ title: p.unsubscribe_title, text: p.unsubscribe_means(plain(filter)), action: p.unsubscribe })) === undefined) return
	await attempt(async () => {
		await unwrap(v3.POST('/mqtt/unsubscribe', { body: { client_id: id, topic: filter } }))
	})
	subscriptions.refresh()
}

const messages: Column<Schemas['StoredMessage']>[] = [
	{ id: 'at', head: p.waits, text: (m) => since(m.at) },
	{ id: 'topic', head: t.trace.topic },
	{ id: 'payload', head: p.payload },
	{ id: 'size', head: t.trace.size, text: (m) => bytes(m.size), numeric: true, from: 'm' },
	{ id: 'qos', head: 'QoS', text: (m) => count(m.qos), numeric: true, from: 'm' },
	{ id: 'from', head: p.from, from: 'm' },
]
const filters: Column<Schemas['Subscription']>[] = [
	{ id: 'filter', head: t.queues.filter },
	{ id: 'qos', head: 'QoS', text: (s) => count(s.qos), numeric: true },
	{ id: 'options', head: '', text: (s) => (s.no_local ? p.no_local : ''), from: 'm' },
	{ id: 'end', head: '', numeric: true },
]
</script>

<template>
	<div class="bar">
		<h1><Name :text="id" whole /></h1>
		<span v-if="data">{{ data.connected ? p.on(since(data.since)) : '○ ' + p.off(since(data.since)) }}</span>
		<span v-else-if="data === null">○ {{ p.no_session }}</span>
		<a :href="to('why', '', { receiver: id })">{{ p.why }}</a>
		<span v-if="data" class="end">
			<button v-for="action in actions" :key="action" type="button" @click="act(action, { client_ids: [id] }, 1, after)">{{ t.actions[action].verb }} …</button>
		</span>
	</div>
	<p v-if="error" class="warning" role="alert">▲ {{ data ? t.common.stale(error) : error }}</p>
	<Facts v-if="data" :facts="facts[0]!" />
	<section>
		<h2>{{ t.events.title }}</h2>
		<Events ref="past" :client="id" :label="t.events.title" :page="10" />
	</section>
	<template v-if="data">
		<section v-if="queue.data.value?.total">
			<h2>{{ p.next(count(queue.data.value.items.length), count(queue.data.value.total)) }}</h2>
			<Table :label="c.queue" :columns="messages" :rows="queue.data.value.items" :by="(m) => m.at + m.topic + m.payload">
				<template #topic="{ row }"><Name :text="row.topic" /></template>
				<template #payload="{ row }"><Name :text="payload(row.payload)" /></template>
				<template #from="{ row }"><a v-if="row.from" :href="to('client', row.from)"><Name :text="row.from" /></a></template>
			</Table>
		</section>
		<section>
			<h2>{{ t.menu.subscriptions }}</h2>
			<Table :label="t.menu.subscriptions" :columns="filters" :rows="subscriptions.data.value?.items" :by="(s) => s.filter" :none="p.no_subscriptions">
				<template #filter="{ row }"><Name :text="row.filter" /></template>
				<template #end="{ row }"><button type="button" class="plain" @click="unsubscribe(row.filter)">{{ p.unsubscribe }} …</button></template>
			</Table>
		</section>
		<section>
			<h2>{{ p.session }}</h2>
			<Facts :facts="facts[1]!" />
		</section>
		<section>
			<h2>{{ t.trace.title }}</h2>
			<Trace :client="id" />
		</section>
	</template>
</template>
