<script setup lang="ts">
// The addresses to connect to, commands to try, and the first message that arrives.
import { computed, watch } from 'vue'
import { cluster, parseAddress, runningNodes } from '../cluster'
import { fromBase64, moment, preview } from '../format'
import { can } from '../login'
import { to } from '../route'
import { t } from '../texts'
import { watchMessages } from '../topics/messages'
import Card from '../ui/Card.vue'
import Copy from '../ui/Copy.vue'
import Name from '../ui/Name.vue'
import Notice from '../ui/Notice.vue'

const schemes: Record<string, string> = { 'mqtt:tcp': 'mqtt', 'mqtt:ssl': 'mqtts', 'mqtt:ws': 'ws', 'mqtt:wss': 'wss' }

// The browser has reached the cluster under the page's host name, so that name stands in for a wildcard address.
const addresses = computed(() =>
	(cluster().setup.data.value?.endpoints ?? []).flatMap(({ node, name, address, path = '', zone, anonymous: open, no_plugin }) => {
		const scheme = schemes[name.split(' ')[0]!]
		if (!scheme || node !== runningNodes()[0] || zone === 'internal') return []
		const { host: bound, port, wildcard, local } = parseAddress(address)
		const host = wildcard ? location.hostname : bound
		const anonymous = open || (no_plugin && ['localhost', '127.0.0.1', '[::1]'].includes(host))
		return { scheme, host, port, local, anonymous, url: `${scheme}://${host}:${port}${path === '*' ? '/' : path}` } // * accepts any path
	}),
)
const options = computed(() => {
	// A loopback listener is the last choice, because the browser may be on another machine.
	const candidates = ['mqtt', 'mqtts'].flatMap((scheme) => addresses.value.filter((a) => a.scheme === scheme))
	const to = candidates.find((a) => !a.local) ?? candidates[0]
	return to && `-h ${to.host.replace(/^\[|\]$/g, '')} -p ${to.port}${to.scheme === 'mqtts' ? ' --cafile ca.pem' : ''}${to.anonymous ? '' : ' -u USER -P PASSWORD'}`
})

const live = can('operator') ? watchMessages('#') : undefined
const first = computed(() => live?.messages.value.at(-1))
watch(first, (message) => message && (live!.paused.value = true))
</script>

<template>
	<Card :title="t.start.connect">
		<template #actions><a v-if="can('operator')" class="button plain" :href="to('mqtt')">{{ t.start.in_browser }}</a></template>
		<div v-if="addresses.length" class="addresses"><Copy v-for="{ url } in addresses" :key="url" :text="url" /></div>
		<p v-else-if="cluster().setup.data.value" class="quiet">{{ t.start.no_listener }}</p>
		<template v-if="options">
			<div class="stack tight">
				<h3>{{ t.start.subscribe }}</h3>
				<Copy :text="`mosquitto_sub ${options} -t 'hello/#' -v`" />
			</div>
			<div class="stack tight">
				<h3>{{ t.start.publish }}</h3>
				<Copy :text="`mosquitto_pub ${options} -t hello/world -m '{&quot;temp&quot;: 21.5}'`" />
			</div>
		</template>
		<Notice v-if="first" tone="good">
			<b>{{ t.start.arrived(moment(first.at)) }}</b><br /><Name :text="first.topic" whole /> <span class="quiet"><Name :text="preview(fromBase64(first.payload)).slice(0, 200)" whole /></span>
			<template #actions><a class="button" :href="to('topics', first.topic)">{{ t.now.next.topic }}</a></template>
		</Notice>
		<p v-else-if="live" class="waiting quiet" role="status"><i></i>{{ live.error.value || t.start.waiting }}</p>
	</Card>
</template>

<style>
.addresses { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 250px), 1fr)); gap: 8px; }
.waiting { display: flex; gap: 10px; align-items: center; padding: 10px 14px; border: 1px dashed var(--edge); border-radius: 8px; }
.waiting i { flex: none; width: 8px; height: 8px; background: var(--series-0); border-radius: 50%; animation: pulse 1.2s infinite alternate; }
@keyframes pulse { to { opacity: 0.25; } }
</style>
