<script setup lang="ts">
// Shows what the current rules would make of a sink's dead letters, and then repairs them.
import { computed, onUnmounted, ref, shallowRef, watch } from 'vue'
import { lacewing, unwrap, type Schemas } from '../api'
import { useTask } from '../feedback'
import { count, plain, sentence } from '../format'
import { t } from '../texts'
import Dialog from '../ui/Dialog.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Table, { type Column } from '../ui/Table.vue'
import { needsNewDestination } from './connectors'

type Result = Schemas['DeadLetterRepairResult']
type Outcome = Schemas['DeadLetterOutcome']
const props = defineProps<{ sink: string; selection: Schemas['DeadLetterSelection'] }>()
const emit = defineEmits<{ changed: []; close: [] }>()
const d = t.dead
const shown = 120

const result = shallowRef<Result>()
const isDone = ref(false)
const hasOthers = ref(false)
const toNew = ref('false')
const { busy, error, run } = useTask()
let isOpen = true
onUnmounted(() => (isOpen = false))

function add(sum: Result, part: Result): Result {
	const counts = new Map<string, number>()
	for (const { reason, count } of [...sum.reasons, ...part.reasons]) counts.set(reason, (counts.get(reason) ?? 0) + count)
	const reasons = [...counts].map(([reason, count]) => ({ reason, count }))
	return { repaired: sum.repaired + part.repaired, rows: sum.rows + part.rows, kept: sum.kept + part.kept, reasons, items: [...sum.items, ...part.items].slice(0, shown) }
}

/** Repeats the request until all dead letters have been examined, or the dialog has been closed. */
async function examine(dry_run: boolean) {
	let sum: Result = { repaired: 0, rows: 0, kept: 0, reasons: [], items: [] }
	let cursor: string | undefined
	result.value = undefined
	do {
		const body = { ...props.selection, dry_run, to_new_destination: toNew.value === 'true', cursor }
		const part = await unwrap(lacewing.POST('/sinks/{name}/dead_letters/repair', { params: { path: { name: props.sink } }, body }))
		result.value = sum = add(sum, part)
		cursor = part.next
	} while (cursor && isOpen)
	hasOthers.value ||= sum.reasons.some(({ reason }) => needsNewDestination(reason))
	return sum
}
watch(toNew, () => run(async () => void (await examine(true))), { immediate: true })

const repair = () =>
	run(async () => {
		isDone.value = true
		const { repaired, rows, kept } = await examine(false).finally(() => emit('changed'))
		if (kept) return
		emit('close')
		return d.repaired(count(repaired), count(rows), count(kept))
	})

const explain = (reason: string) => (needsNewDestination(reason) ? d.other_means(props.sink) : sentence(plain(reason)))
const missing = computed(() => [...new Set(result.value?.items.flatMap((o) => o.missing_fields ?? []))].map((name) => plain(name)).join(', '))
const columns: Column<Outcome>[] = [
	{ id: 'topic', head: t.topics.topic, name: (o) => o.topic || undefined, from: 'm' },
	{ id: 'outcome', head: d.outcome, text: (o) => (o.reason ? `${d.stays} ${explain(o.reason)} ${plain(o.error ?? '')}` : plain(o.rows?.join(' ') ?? d.repairable)), wraps: true },
]
</script>

<template>
	<Dialog :title="d.repair_title(sink)" wide :busy="busy && isDone" @close="emit('close')" @submit="repair">
		<p class="quiet">{{ d.repair_means }}</p>
		<Field v-if="hasOthers && !isDone" v-model="toNew" :label="d.include_others" type="flag" :disabled="busy" />
		<template v-if="result">
			<p role="status">{{ (isDone ? d.repaired : d.would_repair)(count(result.repaired), count(result.rows), count(result.kept)) }}</p>
			<Notice v-if="missing" tone="warning">{{ d.lacks_fields(missing) }}</Notice>
			<Notice v-for="x in result.reasons" :key="x.reason" tone="warning">{{ d.not_repairable(count(x.count)) }} {{ explain(x.reason) }}</Notice>
			<Table v-if="result.items.length" :label="d.outcome" :columns="columns" :rows="result.items" :by="(o) => o.node + o.id" limited />
		</template>
		<p v-if="busy" class="quiet">{{ t.common.loading }}</p>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<template #buttons>
			<button type="button" :disabled="busy && isDone" @click="emit('close')">{{ isDone ? t.common.close : t.common.cancel }}</button>
			<button v-if="!isDone" class="primary" :disabled="busy || !!error || !result?.repaired">{{ d.repair }}</button>
		</template>
	</Dialog>
</template>
