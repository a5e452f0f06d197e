// Dialogs that ask before an action, and the toast that reports its result.
import { ref, shallowRef } from 'vue'
import { withPages } from './commands'
import { sentence, withLocalTimes } from './format'
import type { FieldProps } from './ui/Field.vue'

export interface DialogField<Name extends string> extends FieldProps {
	value?: string
	/** Removes the spaces around a name that the user has entered, and says so. The API compares names exactly. */
	trims?: boolean
	/** Returns what is wrong with the value, if anything. */
	check?: (value: string, all: Record<Name, string>) => string | false | undefined
	/** Matches the errors of the server that belong beside this field. */
	blame?: RegExp
}

export interface Question<Name extends string> {
	title: string
	/** The consequences of confirming. */
	text?: string
	/** The label of the confirm button. */
	action: string
	/** The label of that button once `warn` has returned a text. By default, it is the action with "anyway". */
	confirmation?: string
	danger?: boolean
	fields?: Record<Name, DialogField<NoInfer<Name>>>
	/** Returns a consequence that the user cannot see in the dialog, if there is one, with a paragraph on each line. The user then has to confirm once more. */
	warn?(values: Record<Name, string>): Promise<string | false | undefined>
	/** Does the work and returns the text of the toast. If it throws, the dialog stays open and shows the error. */
	run(values: Record<Name, string>): Promise<string | void>
}

export const question = shallowRef<Question<string> & { close(done: boolean): void }>()

/** Shows a dialog, and resolves to whether its action was done. */
export function ask<Name extends string>(q: Question<Name>): Promise<boolean> {
	return new Promise((close) => (question.value = { ...(q as Question<string>), close }))
}

/** Whether the last request has not reached a node, so that what the page shows may be out of date. */
export const isUnreachable = ref(false)

export const toast = ref({ text: '', bad: false })
let timer: ReturnType<typeof setTimeout> | undefined

/** Shows a message. An error stays until it is dismissed. */
export function showToast(text: string, bad = false) {
	toast.value = { text, bad }
	clearTimeout(timer)
	if (!bad) timer = setTimeout(() => (toast.value = { text: '', bad: false }), 6000)
}

/** What the nodes have warned of when they made a change. It stays until it is dismissed, or until the next change or page. */
export const warnings = ref<string[]>([])
let warnedAt = 0

/** Turns a warning of the broker into a sentence of the console. */
export const warningText = (warning: string) => sentence(withPages(withLocalTimes(warning)))

/** Shows the warnings of a change. One form can send several requests, so those of the last seconds stay. */
export function showWarnings(texts: string[]) {
	const recent = Date.now() - warnedAt < 3000 ? warnings.value : []
	warnings.value = [...new Set([...recent, ...texts.map(warningText)])]
	if (texts.length) warnedAt = Date.now()
}

/** Runs an action that needs no confirmation, and shows the text that it returns, or its error. */
export async function attempt(work: () => Promise<string | void>) {
	try {
		const text = await work()
		if (text) showToast(text)
	} catch (fault) {
		showToast((fault as Error).message, true)
	}
}

/** Tracks an action whose error the page shows in place. */
export function useTask() {
	const busy = ref(false)
	const error = ref('')
	async function run(work: () => Promise<string | void>) {
		if (busy.value) return
		busy.value = true
		error.value = ''
		try {
			const text = await work()
			if (text) showToast(text)
		} catch (fault) {
			error.value = (fault as Error).message
		}
		busy.value = false
	}
	return { busy, error, run }
}
