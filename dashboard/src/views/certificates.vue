<script setup lang="ts">
// The server certificates of all nodes, soonest expiry first. Listeners that share a certificate share a card.
import { computed } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { attempt } from '../feedback'
import { moment, span } from '../format'
import { can } from '../login'
import { poll } from '../poll'
import { to } from '../route'
import { idOf } from '../settings/listeners'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Copy from '../ui/Copy.vue'
import Empty from '../ui/Empty.vue'
import Facts, { type Fact } from '../ui/Facts.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import Page from '../ui/Page.vue'

type Certificate = Schemas['ServerCertificate']
const c = t.certificates
const soon = 14 * 86400 // seconds; the broker raises its alert at the same time
const { data, error, refresh } = poll((signal) => unwrap(lacewing.GET('/certificates', { signal })), 30)

const cards = computed(() => {
	const all = data.value?.items ?? []
	const distinct = (uses: Certificate[], field: 'node' | 'listener' | 'file') => [...new Set(uses.map((use) => use[field]))].join(', ')
	return [...new Map(all.map((one) => [one.fingerprint, one])).values()]
		.map((one) => {
			const uses = all.filter(({ fingerprint }) => fingerprint === one.fingerprint)
			const facts: Fact[] = [
				{ name: t.menu.nodes, value: distinct(uses, 'node') },
				{ name: t.menu.listeners, value: distinct(uses, 'listener') },
				{ name: c.names, client: [...new Set(one.names)].join(', ') || undefined },
				{ name: c.issuer, client: one.issuer },
				{ name: c.valid, value: `${moment(one.not_before)} – ${moment(one.not_after)}` },
				...(one.next_renewal ? [{ name: c.next_renewal, value: moment(one.next_renewal) }] : []),
				...(one.file ? [{ name: t.devices.file, client: distinct(uses, 'file') }] : []),
				{ name: 'SHA-256', client: one.fingerprint },
			]
			return { ...one, facts, left: (Date.parse(one.not_after) - Date.now()) / 1000 }
		})
		.sort((a, b) => a.left - b.left)
})
const selfSigned = computed(() => data.value?.items.filter((one) => one.self_signed && !one.next_renewal && one.listener !== 'cluster port') ?? [])
/** The form of each of those listeners. One that belongs to a plugin has none here. */
const forms = computed(() => new Map(selfSigned.value.filter(({ listener }) => idOf(listener)).map(({ listener, node }) => [listener, to('listener', idOf(listener), { node })])))
const reload = () => attempt(() => unwrap(lacewing.POST('/certificates/reload')).finally(refresh).then(() => c.reloaded))
</script>

<template>
	<Page :title="t.menu.certificates" :about="t.about.certificates" :error="error">
		<template v-if="can('operator') && cards.length" #actions><button type="button" @click="reload"><Icon name="refresh" />{{ c.reload }}</button></template>
		<Card v-if="!cards.length" flush><Empty icon="certificate" :text="data ? c.none : t.common.loading" /></Card>
		<Card v-if="selfSigned.length" :title="c.replace">
			<p class="quiet">{{ c.replace_about }}</p>
			<div v-if="can('admin') && forms.size" class="bar">
				<a v-for="[listener, form] in forms" :key="listener" class="button" :href="form">{{ t.start.edit_listener(listener) }}</a>
			</div>
			<p class="quiet">{{ c.automatic }}</p>
			<Copy text="acme.domains = mqtt.example.com" />
		</Card>
		<div class="halves even">
			<Card v-for="one in cards" :key="one.fingerprint">
				<template #head><h2><Name :text="one.subject" whole /></h2></template>
				<template #actions>
					<Badge v-if="one.self_signed" tone="warning">{{ c.self_signed }}</Badge>
					<Badge :tone="one.left <= 0 ? 'critical' : one.left < soon && !one.next_renewal ? 'warning' : 'good'">{{ one.left <= 0 ? c.expired : c.expires(span(one.left)) }}</Badge>
				</template>
				<Facts :facts="one.facts" />
			</Card>
		</div>
	</Page>
</template>
