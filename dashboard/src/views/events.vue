<script setup lang="ts">
// The event log for all clients, or for one username, which may use many client IDs.
import { computed } from 'vue'
import { lengths } from '../actions'
import { unwrap, v3, type Schemas } from '../api'
import { plain } from '../format'
import Events from '../parts/Events.vue'
import Name from '../parts/Name.vue'
import { refine, route, to } from '../route'
import { attempt, confirmAction } from '../feedback'
import { t } from '../texts'

const username = computed(() => route.value.query.username)
const kind = computed(() => route.value.query.kind as Schemas['EventKind'] | undefined)

async function ban(who: string) {
	const seconds = await confirmAction({ title: t.actions.ban.one(plain(who)), text: t.actions.ban_user, action: t.actions.ban.verb, field: { label: t.actions.long, value: '600', options: lengths() } })
	if (seconds === undefined) return
	await attempt(async () => {
		await unwrap(v3.POST('/banned', { body: { who, as: 'username', reason: 'console', until: Math.floor(Date.now() / 1000) + Number(seconds) } }))
		return t.actions.banned
	})
}
</script>

<template>
	<div class="bar">
		<h1><Name v-if="username" :text="username" whole /><template v-else>{{ t.events.title }}</template></h1>
		<select :value="kind ?? ''" :aria-label="t.events.what" @change="refine({ kind: ($event.target as HTMLSelectElement).value })">
			<option value="">{{ t.events.all }}</option>
			<option v-for="(text, name) in t.events.kinds" :key="name" :value="name">{{ text }}</option>
		</select>
		<template v-if="username">
			<a :href="to('clients', '', { q: 'user:' + username })">{{ t.events.clients }}</a>
			<button type="button" class="end" @click="ban(username)">{{ t.actions.ban.verb }} …</button>
		</template>
	</div>
	<Events :key="username + '\n' + kind" :username="username" :kind="kind" :label="t.events.title" />
</template>
