// Confirmation dialogs, and the status message that reports the result of an action.
import { ref, shallowRef } from 'vue'

export interface Question {
	title: string
	/** The consequences of confirming. */
	text?: string
	/** The label of the confirm button. */
	action: string
	/** An optional input or select field, with its initial value. */
	field?: { label: string; value: string; options?: { value: string; label: string }[]; /** Masks the input as a password. */ secret?: boolean }
}

export const question = shallowRef<Question & { answer: (value?: string) => void }>()

/** Shows a dialog. Resolves to the field's value ('' without a field), or to undefined if the user cancels. */
export function confirmAction(q: Question): Promise<string | undefined> {
	return new Promise((answer) => (question.value = { ...q, answer }))
}

/** The status message at the bottom of the page. */
export const toast = ref({ text: '', bad: false })
let timer: ReturnType<typeof setTimeout> | undefined

export function showToast(text: string, bad = false) {
	toast.value = { text, bad }
	clearTimeout(timer)
	if (!bad) timer = setTimeout(() => (toast.value = { text: '', bad: false }), 10_000)
}

/** Runs an action and shows the text that it returns, or its error, as the status message. */
export async function attempt(work: () => Promise<string | void>) {
	try {
		const text = await work()
		if (text) showToast(text)
	} catch (fault) {
		showToast((fault as Error).message, true)
	}
}
