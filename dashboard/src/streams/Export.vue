<script setup lang="ts">
// Exports recorded messages. If the browser lets a page write to a file, the export never collects in memory.
import { onUnmounted, ref } from 'vue'
import { lacewing, saveBlob, unwrap } from '../api'
import { useTask } from '../feedback'
import { bytes, plain, timeRange } from '../format'
import { t } from '../texts'
import Dialog from '../ui/Dialog.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import { paramsOf, type Selection } from './streams'

const { selection } = defineProps<{ selection: Selection }>()
const emit = defineEmits<{ close: [] }>()
const s = t.streams

// Only some browsers have this function, and only on HTTPS or localhost.
const pickFile = (window as { showSaveFilePicker?: (options: { suggestedName: string }) => Promise<FileSystemFileHandle> }).showSaveFilePicker?.bind(window)

const format = ref<'jsonl' | 'csv'>('jsonl')
const received = ref(0)
const request = new AbortController()
onUnmounted(() => request.abort())

/** Downloads the export, and returns the name of its file. */
async function save(): Promise<string> {
	const name = `${selection.name}-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.${format.value}`
	const file = await pickFile?.({ suggestedName: name })
	const body = await unwrap(lacewing.GET('/streams/{name}/export', { params: paramsOf(selection, { format: format.value }), parseAs: 'stream', signal: request.signal }))
	const counter = new TransformStream<Uint8Array, Uint8Array>({
		transform(chunk, out) {
			received.value += chunk.length
			out.enqueue(chunk)
		},
	})
	const counted = (body ?? new Blob().stream()).pipeThrough(counter)
	try {
		// The browser fills the file only when the stream ends without an error, so a partial export is never saved.
		if (file) await counted.pipeTo(await file.createWritable())
		else saveBlob(await new Response(counted).blob(), name)
	} catch (fault) {
		throw new Error(s.export_failed(bytes(received.value), (fault as Error).message), { cause: fault })
	}
	return file?.name ?? name
}

const { busy, error, run } = useTask()
const start = () =>
	run(async () => {
		received.value = 0
		try {
			const name = await save()
			emit('close')
			return s.exported(name, bytes(received.value))
		} catch (fault) {
			if ((fault as Error).name !== 'AbortError') throw fault // otherwise the user has canceled
		}
	})
</script>

<template>
	<Dialog :title="s.export_title(plain(selection.filter ?? selection.name))" :busy="busy" @close="emit('close')" @submit="start">
		<p class="quiet">{{ selection.since ? timeRange(selection.since, selection.until) : s.everything }}</p>
		<Field v-model="format" type="radio" :label="s.format" :choices="{ jsonl: 'JSON Lines', csv: 'CSV' }" :details="s.formats" :disabled="busy" />
		<p v-if="!pickFile" class="quiet small">{{ s.buffered }}</p>
		<div v-if="busy" class="stack tight">
			<progress :aria-label="s.export"></progress>
			<span class="quiet small">{{ s.received(bytes(received)) }}</span>
		</div>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<template #buttons>
			<button type="button" @click="emit('close')">{{ t.common.cancel }}</button>
			<button class="primary" :disabled="busy">{{ s.export }}</button>
		</template>
	</Dialog>
</template>
