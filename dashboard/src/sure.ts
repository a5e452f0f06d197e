// Questions before what cannot be undone, and lines that say what was done.
import { ref, shallowRef } from 'vue'

export interface Question {
	title: string
	/** What will happen. */
	text?: string
	/** What the button does, in a word. */
	action: string
	/** Something that is to be chosen or typed for it, with what stands there at first. */
	field?: { label: string; value: string; options?: { value: string; label: string }[]; /** It is a password. */ secret?: boolean }
}

export const question = shallowRef<Question & { answer: (value?: string) => void }>()

/** Asks; the answer is what is in the field ('' without one), or undefined for no. */
export function sure(q: Question): Promise<string | undefined> {
	return new Promise((answer) => (question.value = { ...q, answer }))
}

/** The line at the foot of the page. */
export const said = ref({ text: '', bad: false })
let timer: ReturnType<typeof setTimeout> | undefined

export function say(text: string, bad = false) {
	said.value = { text, bad }
	clearTimeout(timer)
	if (!bad) timer = setTimeout(() => (said.value = { text: '', bad: false }), 10_000)
}

/** Does something, and says what came of it: the text that it returns, or why it failed. */
export async function attempt(work: () => Promise<string | void>) {
	try {
		const text = await work()
		if (text) say(text)
	} catch (fault) {
		say((fault as Error).message, true)
	}
}
