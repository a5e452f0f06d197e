// Actions on clients (kick, ban, end session), applied to a selection or to every match of a search.
import { unwrap, lacewing, ApiError, type Schemas } from './api'
import { count, plain } from './format'
import { attempt, confirmAction } from './feedback'
import { t } from './texts'

export type Action = Schemas['ClientAction']['action']
export type Found = Pick<Schemas['ClientAction'], 'client_ids' | 'q' | 'state' | 'node'>

export const lengths = () => [600, 3600, 86400, 7 * 86400, 315360000].map((seconds, i) => ({ value: String(seconds), label: t.actions.lengths[i]! }))

/** Asks for confirmation, runs the action, reports the result, and then calls `done`. */
export async function act(action: Action, on: Found, expected: number, done: () => void) {
	const texts = t.actions[action]
	const one = on.client_ids?.length === 1 ? plain(on.client_ids[0]!) : ''
	const field = action === 'ban' ? { label: t.actions.long, value: '600', options: lengths() } : undefined
	const chosen = await confirmAction({ title: one ? texts.one(one) : texts.all(count(expected)), text: texts.means, action: texts.verb, field })
	if (chosen === undefined) return
	await attempt(async () => {
		try {
			const answer = await unwrap(lacewing.POST('/clients/actions', { body: { ...on, action, expected, seconds: Number(chosen) || undefined } }))
			return t.actions.done(count(answer.done), answer.failed ? count(answer.failed) : '')
		} catch (fault) {
			const { status, body } = fault as ApiError
			if (status !== 409) throw fault
			throw new Error(t.actions.other(count((body as Schemas['ClientActionRefused']).found)), { cause: fault })
		}
	})
	done()
}
