<script setup lang="ts">
// The event log for all clients, or for one username, which may use many client IDs.
import { clientsOf } from '../actions'
import { computed } from 'vue'
import { addBan } from '../actions'
import type { Schemas } from '../api'
import { plain } from '../format'
import { can } from '../login'
import Events from '../parts/Events.vue'
import { parameter } from '../route'
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import SearchBox from '../ui/SearchBox.vue'

const username = parameter('username', '')
const topic = parameter('topic', '')
const connector = parameter('connector', '')
const kind = parameter<Schemas['EventKind'] | ''>('kind', '', Object.keys(t.events.kinds))
const before = parameter('before', '') // in the browser's time zone
const beforeTime = computed(() => (Date.parse(before.value) ? new Date(before.value).toISOString() : undefined))
</script>

<template>
	<Page :title="t.menu.events" :about="t.about.events">
		<Notice v-if="kind === 'dropped'">{{ t.events.unrouted }}</Notice>
		<Notice v-if="connector">
			{{ t.events.only_connector(plain(connector)) }}
			<template #actions><button type="button" class="plain" @click="connector = ''">{{ t.events.all }}</button></template>
		</Notice>
		<Card flush>
			<template #head>
				<SearchBox v-model="username" :label="t.events.username" />
				<SearchBox v-model="topic" :label="t.events.topic" />
				<select v-model="kind" :aria-label="t.events.what">
					<option value="">{{ t.events.all }}</option>
					<option v-for="(text, name) in t.events.kinds" :key="name" :value="name">{{ text }}</option>
				</select>
				<label class="bar">{{ t.events.before }} <input v-model.lazy="before" type="datetime-local" step="1" /></label>
			</template>
			<template v-if="username" #actions>
				<a class="button plain" :href="clientsOf(username)">{{ t.events.clients }}</a>
				<button v-if="can('operator')" type="button" class="danger" @click="addBan('username', username)">{{ t.actions.ban.verb }}</button>
			</template>
			<Events :key="[username, topic, connector, kind, before].join('\n')" :before="beforeTime" :username="username || undefined" :topic="topic || undefined" :connector="connector || undefined" :kind="kind || undefined" :size="50" />
		</Card>
	</Page>
</template>
