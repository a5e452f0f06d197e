// The unsaved changes of forms. Whatever would discard one asks first.
import { onUnmounted, ref, shallowRef } from 'vue'

interface Draft {
	isEdited: () => boolean
	/** The query parameters whose change closes the form. */
	parameters: string[]
}
const drafts = new Set<Draft>()

/** Protects a form for as long as its component is mounted. */
export function useDraft(isEdited: () => boolean, parameters = ['tab', 'node']) {
	const draft = { isEdited, parameters }
	drafts.add(draft)
	onUnmounted(() => drafts.delete(draft))
}

/** Like useDraft, for a form that is edited if `read` has another result than at first. Call the returned function after saving. */
export function useDraftOf(read: () => unknown, parameters?: string[]) {
	const saved = ref(JSON.stringify(read()))
	useDraft(() => JSON.stringify(read()) !== saved.value, parameters)
	return () => (saved.value = JSON.stringify(read()))
}

export const editedDrafts = () => [...drafts].filter((draft) => draft.isEdited())

/** Answers the question of confirmDiscard while it is open. It is separate from `ask`, whose own dialog can hold the draft. */
export const answerDiscard = shallowRef<(discard: boolean) => void>()

export const confirmDiscard = () => new Promise<boolean>((resolve) => (answerDiscard.value = resolve)).finally(() => (answerDiscard.value = undefined))

window.addEventListener('beforeunload', (event) => {
	if (editedDrafts().length) event.preventDefault()
})
