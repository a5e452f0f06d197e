<script setup lang="ts">
// The global search for pages, clients and topics. Ctrl+K, Cmd+K or / opens it.
import { computed, nextTick, onMounted, onUnmounted, ref, shallowRef, useTemplateRef, watch } from 'vue'
import { anywhere, asClientID } from '../actions'
import { lacewing, unwrap } from '../api'
import { to } from '../route'
import { t } from '../texts'
import { hasWildcard } from '../topics/filters'
import Icon, { type IconName } from '../ui/Icon.vue'
import Name from '../ui/Name.vue'
import { findPages } from './pages'

type Result = { icon: IconName; text: string; kind: string; href: string; untrusted?: boolean }
const perKind = 5

const dialog = useTemplateRef('dialog')
const typed = ref('')
const found = shallowRef<Result[]>([])
const error = ref('')
const active = ref(0)

async function search(text: string, signal: AbortSignal): Promise<Result[]> {
	const under = text.includes('/') ? text.slice(0, text.lastIndexOf('/')) : undefined
	const findClients = async (q?: string) => (q ? (await unwrap(lacewing.GET('/clients', { params: { query: { q, limit: perKind } }, signal }))).items : [])
	const [byID, clients, levels, busy] = await Promise.all([
		findClients(asClientID(text)),
		findClients(anywhere(text)),
		unwrap(lacewing.GET('/topics', { params: { query: { under, limit: 500 } }, signal })),
		unwrap(lacewing.GET('/top/topics', { params: { query: { limit: 500 } }, signal })),
	])
	const topics = new Set([...levels.items, ...busy.items].map(({ topic }) => topic).filter((topic) => !hasWildcard(topic) && topic.toLowerCase().includes(text.toLowerCase())))
	return [
		...[...byID, ...clients].map(({ client_id }): Result => ({ icon: 'cable', text: client_id, kind: t.menu.client, href: to('client', client_id), untrusted: true })),
		...[...topics].slice(0, perKind).map((topic): Result => ({ icon: 'tree', text: topic, kind: t.topics.topic, href: to('topics', topic), untrusted: true })),
	]
}
watch(typed, (value, _, onCleanup) => {
	;[found.value, error.value, active.value] = [[], '', 0]
	if (!value.trim()) return
	const request = new AbortController()
	const fail = (fault: Error) => request.signal.aborted || (error.value = fault.message)
	const timer = setTimeout(() => search(value.trim(), request.signal).then((results) => (found.value = results), fail), 150)
	onCleanup(() => (clearTimeout(timer), request.abort()))
})

const results = computed((): Result[] => {
	const text = typed.value.trim()
	const pages = findPages(text)
	if (!text) return pages
	const settings: Result = { icon: 'settings', text: t.shell.all_settings(text), kind: '', href: to('settings', '', { q: text }) }
	return [...pages, ...found.value, { icon: 'search', text: t.shell.all_clients(text), kind: '', href: to('clients', '', { q: text }) }, { icon: 'arrow', text: t.shell.open_topic(text), kind: '', href: to('topics', text) }, settings]
})

function show() {
	typed.value = ''
	active.value = 0
	dialog.value!.showModal()
}
function go(result?: Result) {
	dialog.value!.close()
	if (result) location.hash = result.href
}
async function move(by: number) {
	active.value = (active.value + by + results.value.length) % results.value.length
	await nextTick()
	document.getElementById(`result-${active.value}`)?.scrollIntoView({ block: 'nearest' })
}
function shortcut(event: KeyboardEvent) {
	const typing = (event.composedPath()[0] as Element).matches?.('input, textarea, select, [contenteditable]')
	if (document.querySelector('dialog[open]') || event.defaultPrevented || !((event.key === 'k' && (event.ctrlKey || event.metaKey)) || (event.key === '/' && !typing))) return
	event.preventDefault()
	show()
}
onMounted(() => addEventListener('keydown', shortcut))
onUnmounted(() => removeEventListener('keydown', shortcut))
const keys = /Mac|iPhone|iPad/.test(navigator.userAgent) ? '⌘ K' : 'Ctrl K'
</script>

<template>
	<button type="button" class="finder" aria-keyshortcuts="Control+K Meta+K /" @click="show"><Icon name="search" /><span>{{ t.shell.search }}</span><kbd class="m" aria-hidden="true">{{ keys }}</kbd></button>
	<dialog ref="dialog" class="palette" :aria-label="t.common.search" @click.self="go()">
		<div class="bar">
			<Icon name="search" class="quiet" />
			<input
				v-model="typed"
				role="combobox"
				aria-expanded="true"
				aria-controls="results"
				:aria-activedescendant="`result-${active}`"
				:aria-label="t.shell.search"
				:placeholder="t.shell.search"
				autocapitalize="none"
				spellcheck="false"
				@keydown.down.prevent="move(1)"
				@keydown.up.prevent="move(-1)"
				@keydown.enter.prevent="$event.isComposing || go(results[active])"
			/>
			<kbd>Esc</kbd>
		</div>
		<p v-if="error" class="critical" role="alert">{{ error }}</p>
		<ul id="results" role="listbox" :aria-label="t.common.search">
			<li v-for="(result, i) in results" :id="`result-${i}`" :key="i" role="option" :aria-selected="i === active" @click="go(result)" @mousemove="active = i">
				<Icon :name="result.icon" class="quiet" />
				<span><Name v-if="result.untrusted" :text="result.text" /><template v-else>{{ result.text }}</template></span>
				<span class="quiet small">{{ result.kind }}</span>
			</li>
		</ul>
	</dialog>
</template>

<style>
button.finder { flex: 0 1 340px; min-width: 0; justify-content: start; gap: 8px; padding-inline: 9px 6px; font-weight: 400; color: var(--quiet); border-color: var(--line); }
.finder > span { flex: 1; overflow: hidden; text-align: start; text-overflow: ellipsis; }
dialog.palette { width: min(600px, 100vw - 24px); }
.palette > .bar { flex-wrap: nowrap; padding: 6px 16px; border-bottom: 1px solid var(--line); }
.palette input { flex: 1; min-height: 38px; font-size: 15px; border: 0; outline: 0 !important; }
.palette > p { padding: 8px 16px 0; }
.palette ul { max-height: 50vh; padding: 6px; overflow-y: auto; }
.palette li { display: flex; gap: 10px; align-items: center; padding: 7px 10px; white-space: nowrap; border-radius: 6px; cursor: pointer; }
.palette li > :nth-child(2) { flex: 1; overflow: hidden; text-overflow: ellipsis; }
.palette li[aria-selected='true'] { background: var(--accent-back); }
</style>
