<script setup lang="ts">
// The recorded messages of a period, as a chart and as a list. A query can read millions of messages, so nothing is polled.
import { computed, ref, watch } from 'vue'
import { count, timeRange } from '../format'
import { load } from '../poll'
import { parameter, refine } from '../route'
import { t } from '../texts'
import MessageList from '../topics/MessageList.vue'
import { numericFields } from '../topics/messages'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import Notice from '../ui/Notice.vue'
import Pager from '../ui/Pager.vue'
import Export from './Export.vue'
import { boundsOf } from './period'
import PeriodPicker from './PeriodPicker.vue'
import Series from './Series.vue'
import { chooseField, fetchMessages, pageSize, type Selection, type Stream } from './streams'

const props = defineProps<{ stream: Stream; filter?: string }>()
const s = t.streams
const name = props.stream.name

const period = parameter('period', '1d')
const zoom = parameter('zoom', '')
const field = parameter('field', '')
const now = ref(Date.now())
function refresh() {
	now.value = Date.now()
}
function choose(choice: string) {
	refine({ period: choice, zoom: undefined })
	refresh()
}
const select = (text: string): Selection => ({ name, filter: props.filter, ...boundsOf(text, now.value) })
const whole = computed(() => select(period.value))
const shown = computed(() => (zoom.value ? select(zoom.value) : whole.value))

// The fields come from the whole period, so that they do not change while the user zooms.
const newest = load((signal) => fetchMessages(whole.value, signal), [whole])
const fields = computed(() => [...new Set(newest.data.value?.items.flatMap((m) => [...numericFields(m).keys()]))])
const empty = computed(() => newest.data.value?.items.length === 0)

const cursors = ref<string[]>([])
watch(shown, () => (cursors.value = []), { flush: 'sync' })
const first = computed(() => !zoom.value && !cursors.value.length)
const other = load(async (signal) => (first.value ? undefined : fetchMessages(shown.value, signal, cursors.value.at(-1))), [shown, cursors])
const page = computed(() => (first.value || (other.busy.value && !other.data.value) ? newest.data.value : other.data.value))
const busy = computed(() => newest.busy.value || other.busy.value)
const error = computed(() => newest.error.value || other.error.value)

// The first messages of a new recording appear by themselves, and so does a stream whose node has come back.
watch([() => props.stream.last_offset, () => props.stream.state], () => !busy.value && (error.value || (empty.value && !whole.value.until)) && refresh())
defineExpose({ refresh })

const exporting = ref(false)
</script>

<template>
	<div class="bar">
		<PeriodPicker :model-value="period" @update:model-value="choose" />
		<button type="button" class="end" @click="refresh"><Icon name="refresh" />{{ s.refresh }}</button>
		<button type="button" :disabled="!page?.items.length" @click="exporting = true"><Icon name="download" />{{ s.export }}</button>
	</div>
	<div v-if="shown.until" class="bar">
		<span role="status">{{ timeRange(shown.since!, shown.until) }}</span>
		<button v-if="zoom" type="button" class="plain" @click="zoom = ''"><Icon name="close" />{{ t.history.all }}</button>
	</div>
	<Notice v-if="error" tone="critical">
		{{ error }}
		<template #actions><button type="button" @click="refresh">{{ s.retry }}</button></template>
	</Notice>
	<Card v-else-if="!newest.data.value" flush><Empty :text="t.common.loading" aria-busy="true" /></Card>
	<Card v-else-if="empty" flush>
		<Empty icon="history" :text="stream.messages && whole.since ? s.none_in_period : s.none_recorded">
			<button v-if="stream.messages && whole.since" type="button" @click="choose('all')">{{ s.show_all }}</button>
		</Empty>
	</Card>
	<template v-else>
		<Series v-if="fields.length || field" :selection="shown" :fields="fields" :oldest="stream.oldest" @zoom="zoom = $event" />
		<Notice v-else>
			{{ s.no_fields }}
			<template #actions><button type="button" @click="chooseField">{{ s.other_field }}</button></template>
		</Notice>
		<Card :title="s.recorded" :aria-busy="busy" flush>
			<template #actions><span class="quiet small">{{ busy ? t.common.loading : s.page(count(cursors.length + 1)) }}</span></template>
			<MessageList :key="page?.items[0]?.offset" :lines="page?.items ?? []" :none="cursors.length ? s.no_older : s.none_in_period" recorded />
			<Pager v-model="cursors" :size="pageSize" :page="page" :disabled="busy" />
		</Card>
	</template>
	<Export v-if="exporting" :selection="shown" @close="exporting = false" />
</template>
