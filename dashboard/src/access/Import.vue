<script setup lang="ts">
// Imports device users from a file, with progress and errors by line.
import { computed, ref, shallowRef, useId, watch } from 'vue'
import { lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { withPages } from '../commands'
import { useTask } from '../feedback'
import { count, plain, sentence } from '../format'
import type { operations } from '../gen/lacewing'
import { poll } from '../poll'
import { t } from '../texts'
import Dialog from '../ui/Dialog.vue'
import Field from '../ui/Field.vue'
import Notice from '../ui/Notice.vue'
import Table from '../ui/Table.vue'

type Query = NonNullable<operations['import_device_users']['parameters']['query']>

const props = defineProps<{ kind: Schemas['DeviceUserKind'] }>()
const emit = defineEmits<{ close: [] }>()
const d = t.devices
const id = useId()
const hashes = { md5: 'MD5', sha1: 'SHA-1', sha224: 'SHA-224', sha256: 'SHA-256', sha384: 'SHA-384', sha512: 'SHA-512', bcrypt: 'bcrypt' }

const file = shallowRef<File>()
const existing = ref<'error' | 'skip' | 'replace'>('error')
const disconnect = ref('')
const algorithm = ref<Query['algorithm'] | ''>('')
const saltPosition = ref<Query['salt_position'] | ''>('')
const job = shallowRef<Schemas['DeviceUserImport']>()
const faults = shallowRef<Schemas['DeviceUserFileErrors']>()
const { busy, error, run } = useTask()
const running = computed(() => job.value?.state === 'hashing' || job.value?.state === 'storing')
const params = () => ({ path: { id: job.value!.id } })

const choose = (event: Event) => (file.value = (event.target as HTMLInputElement).files?.[0])
/** Empties the picker, so that choosing the same file again reads it again. */
function clear(event: Event) {
	;(event.target as HTMLInputElement).value = ''
	file.value = undefined
}
watch([file, existing, algorithm, saltPosition], () => ([job.value, faults.value, error.value] = [undefined, undefined, '']))
const upload = (dry_run: boolean) =>
	run(async () => {
		;[job.value, faults.value] = [undefined, undefined]
		if (!file.value) throw new Error(d.no_file)
		if (existing.value === 'replace' && !disconnect.value && !dry_run) throw new Error(d.choose_replaced)
		const query = { kind: props.kind, existing: existing.value, algorithm: algorithm.value || undefined, salt_position: saltPosition.value || undefined, disconnect: existing.value === 'replace' && disconnect.value === 'true', dry_run }
		const content = await file.value.arrayBuffer().catch(() => Promise.reject(new Error(d.unreadable)))
		try {
			job.value = await unwrap(lacewing.POST('/device_users/imports', { params: { query }, body: '', bodySerializer: () => content, headers: { 'Content-Type': 'application/octet-stream' } }))
		} catch (fault) {
			if ((fault as ApiError).status === 422) faults.value = (fault as ApiError).body as Schemas['DeviceUserFileErrors']
			throw fault
		}
	})
const progress = poll(async (signal) => running.value && (job.value = await unwrap(lacewing.GET('/device_users/imports/{id}', { params: params(), signal }))), 0.5)
const cancel = () => run(async () => void (job.value = await unwrap(lacewing.DELETE('/device_users/imports/{id}', { params: params() }))))
</script>

<template>
	<Dialog :title="d.import_title" wide :busy="busy" @close="emit('close')" @submit="job?.state === 'done' ? emit('close') : upload(false)">
		<template v-if="!running && job?.state !== 'done'">
			<p class="quiet">{{ d.import_about }}</p>
			<pre class="code-block">{{ kind === 'username' ? 'username' : 'clientid' }},password{{ '\n' }}pump-0001,correct-horse</pre>
			<div class="field">
				<div class="label"><label :for="id">{{ d.file }}</label></div>
				<input :id="id" type="file" accept=".csv,.json,.txt,.tsv" @change="choose" @click="clear" />
			</div>
			<Field v-model="existing" :label="d.existing" :choices="d.existing_choices" />
			<Field v-if="existing === 'replace'" v-model="disconnect" :label="d.replaced_clients" :choices="d.replaced_choices" />
			<Field v-model="algorithm" :label="d.algorithm" :choices="{ '': d.as_in_file, plain: d.no_hash, ...hashes }" />
			<Field v-if="algorithm !== 'plain'" v-model="saltPosition" :label="d.salt_position" :choices="{ '': d.as_in_file, ...d.salt_positions }" />
		</template>
		<div v-if="job && running" class="stack tight" role="status">
			<p>{{ job.state === 'hashing' ? d.hashing(count(job.hashed), count(job.total)) : d.storing(count(job.stored), count(job.total)) }}</p>
			<progress :value="0.8 * job.hashed + 0.2 * job.stored" :max="job.total" :aria-label="d.import_title"></progress>
			<p class="quiet small">{{ progress.error.value || d.continues }}</p>
		</div>
		<Notice v-else-if="job?.state === 'checked'" tone="good">{{ d.checked(count(job.total), count(job.replacing), count(job.skipped)) }}</Notice>
		<Notice v-else-if="job?.state === 'done'" tone="good">{{ d.imported(count(job.stored), count(job.replacing), count(job.skipped)) }}</Notice>
		<Notice v-else-if="job" :tone="job.error ? 'critical' : 'warning'">{{ job.error ? sentence(job.error) : '' }} {{ d.stopped(count(job.stored), count(job.total)) }}</Notice>
		<Notice v-for="warning in job?.warnings" :key="warning" tone="warning">{{ sentence(withPages(warning)) }}</Notice>
		<Notice v-if="error" tone="critical">{{ error }}</Notice>
		<div v-if="faults?.errors.length" class="card">
			<Table :label="d.errors" :columns="[{ id: 'line', head: d.line, text: (e) => String(e.line) }, { id: 'message', head: t.connectors.error, text: (e) => plain(e.message), wraps: true }]" :rows="faults.errors" :by="(e) => e.line + e.message" limited />
		</div>
		<template #buttons>
			<button v-if="job?.state === 'done'" class="primary">{{ t.common.close }}</button>
			<template v-else>
				<button type="button" :disabled="busy" @click="emit('close')">{{ t.common.close }}</button>
				<button v-if="job?.state === 'hashing'" type="button" class="danger" :disabled="busy" @click="cancel">{{ d.cancel }}</button>
				<template v-else-if="!running">
					<button type="button" :disabled="busy" @click="upload(true)">{{ d.check }}</button>
					<button class="primary" :disabled="busy">{{ d.import }}</button>
				</template>
			</template>
		</template>
	</Dialog>
</template>
