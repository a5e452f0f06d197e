<script setup lang="ts">
// Tests whether a client may log in, publish and subscribe, and shows the plugins and rules that decide.
import { computed, reactive, shallowRef, watch } from 'vue'
import { unwrap, node } from '../api'
import { cluster } from '../cluster'
import { useTask } from '../feedback'
import { millis, plain } from '../format'
import type { components } from '../gen/node'
import { route } from '../route'
import { t } from '../texts'
import Badge, { type Tone } from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Table, { type Column } from '../ui/Table.vue'

type Answer = components['schemas']['AccessAnswer'] & { to: string }
const a = t.access
const { client_id = '', username = '', topic = '' } = route.value.query // an alert links here
const asked = reactive({ client_id, username, password: '', topic, address: '', listener: '' })
const listeners = computed(() => Object.fromEntries([['', a.default_listener], ...(cluster().setup.data.value?.endpoints ?? []).map(({ name }) => [name, name])]))
const answer = shallowRef<components['schemas']['LoginTested']>()
const { busy, error, run } = useTask()
watch(asked, () => ([answer.value, error.value] = [undefined, '']))

const test = () =>
	run(async () => {
		const { client_id, username, password, topic, address, listener } = asked
		answer.value = undefined
		const before = JSON.stringify(asked)
		const result = await unwrap(node.POST('/auth/test', { body: { client_id, username: username || undefined, password: password || undefined, topic: topic || undefined, address: address || '127.0.0.1', listener: listener || undefined } }))
		if (before === JSON.stringify(asked)) answer.value = result
	})
function verdict(what: string, { allowed, depends_on, withheld }: Omit<components['schemas']['TopicTested'], 'answers'>): { what: string; tone: Tone; text: string } {
	if (depends_on) return { what, tone: 'warning', text: a.depends_on(depends_on) }
	if (withheld) return { what, tone: 'warning', text: a.except(plain(withheld.join(', '))) }
	return allowed ? { what, tone: 'good', text: a.yes } : { what, tone: 'critical', text: a.no }
}
const verdicts = computed(() => {
	const r = answer.value
	if (!r) return []
	const isLoginAssumed = !r.allowed && r.publish !== undefined // a topic is tested only after a login, real or assumed
	const login = verdict(a.log_in, { allowed: r.allowed, depends_on: isLoginAssumed ? a.credentials : undefined })
	return [login, ...(r.publish ? [verdict(a.publish, r.publish)] : []), ...(r.subscribe ? [verdict(a.subscribe, r.subscribe)] : [])]
})
const answers = computed((): Answer[] => {
	const r = answer.value
	const rows = (list: components['schemas']['AccessAnswer'][] | undefined, to: string) => (list ?? []).map((row) => ({ ...row, to }))
	return r ? [...rows(r.login, a.log_in), ...rows(r.publish?.answers, a.publish), ...rows(r.subscribe?.answers, a.subscribe)] : []
})
const columns: Column<Answer>[] = [
	{ id: 'to', head: a.question, text: (r) => r.to },
	{ id: 'by', head: a.asked, name: (r) => r.by },
	{ id: 'answer', head: a.answer, wraps: true },
	{ id: 'why', head: t.events.why, text: (r) => r.why ?? '', wraps: true, from: 'm' },
	{ id: 'milliseconds', head: a.took, text: (r) => (r.milliseconds < 1 ? '<1 ms' : millis(r.milliseconds)), numeric: true, from: 'm' },
]
</script>

<template>
	<Card>
		<form class="stack" @submit.prevent="test">
			<div class="fields">
				<Field v-model="asked.client_id" :label="t.clients.client" mono required />
				<Field v-model="asked.username" :label="t.clients.username" :placeholder="t.common.optional" />
				<Field v-model="asked.password" :label="t.login.password" type="secret" />
				<Field v-model="asked.topic" :label="t.topics.topic" :placeholder="t.common.optional" mono />
				<Field v-model="asked.address" :label="t.access.kinds.ip_address" placeholder="127.0.0.1" mono />
				<Field v-model="asked.listener" :label="t.client.listener" :choices="listeners" />
			</div>
			<div class="buttons"><button class="primary" :disabled="busy">{{ a.may }}</button></div>
		</form>
	</Card>
	<Notice v-if="error" tone="critical">{{ error }}</Notice>
	<Card v-else-if="answer" flush aria-live="polite">
		<template #head>
			<Badge v-for="v in verdicts" :key="v.what" :tone="v.tone">{{ v.what }}: {{ v.text }}</Badge>
			<span v-if="answer.superuser" class="warning">{{ a.superuser }}</span>
		</template>
		<Table :label="a.answer" :columns="columns" :rows="answers" :by="(r) => [r.to, r.by, r.why].join('\n')">
			<template #answer="{ row }">
				<span :class="{ critical: row.answer === 'deny', quiet: row.answer === 'ignore' }">{{ a.answers[row.answer] }}</span>
				<p v-if="row.why" class="quiet small phone">{{ row.why }}</p>
			</template>
		</Table>
	</Card>
	<Card v-else flush><Empty icon="shield" :text="a.test_about" /></Card>
</template>
