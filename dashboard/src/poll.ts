import { onUnmounted, ref, shallowRef, watch, type WatchSource } from 'vue'
import { suspended } from './login'

/**
 * Repeats a request `seconds` after each response while the page is visible, and at once when a source in `when` changes.
 * After a failure, `data` keeps the last response and `error` holds the message.
 */
export function poll<T>(question: (signal: AbortSignal) => Promise<T>, seconds = 5, when: WatchSource[] = []) {
	const data = shallowRef<T>()
	const error = ref('')
	let asked: AbortController | undefined
	let unmounted = false // an action that ends after its view has gone must not start polling again
	let timer: ReturnType<typeof setTimeout> | undefined

	async function refresh() {
		stop()
		if (document.hidden || unmounted || suspended.value) return
		const mine = (asked = new AbortController())
		try {
			const answer = await question(mine.signal)
			if (mine.signal.aborted) return
			data.value = answer
			error.value = ''
		} catch (fault) {
			if (mine.signal.aborted) return
			error.value = (fault as Error).message
		}
		timer = setTimeout(refresh, seconds * 1000)
	}
	function stop() {
		clearTimeout(timer)
		asked?.abort()
	}

	document.addEventListener('visibilitychange', refresh)
	onUnmounted(() => {
		unmounted = true
		document.removeEventListener('visibilitychange', refresh)
		stop()
	})
	watch([...when, suspended], refresh)
	refresh()
	return { data, error, refresh }
}

/**
 * Makes a request that is too expensive to poll, and repeats it only when a source in `when` changes. `data` keeps the
 * previous response while `busy` is set, and is cleared by a failure.
 */
export function load<T>(question: (signal: AbortSignal) => Promise<T>, when: WatchSource[]) {
	const data = shallowRef<T>()
	const error = ref('')
	const busy = ref(false)
	let asked: AbortController | undefined

	async function refresh() {
		asked?.abort()
		const mine = (asked = new AbortController())
		busy.value = true
		const result = await question(mine.signal).then((answer) => ({ answer, message: '' }), ({ message }: Error) => ({ answer: undefined, message }))
		if (mine.signal.aborted) return
		data.value = result.answer
		error.value = result.message
		busy.value = false
	}

	onUnmounted(() => asked?.abort())
	watch(when, refresh, { immediate: true })
	return { data, error, busy, refresh }
}
