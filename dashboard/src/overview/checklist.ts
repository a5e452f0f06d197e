// The production checklist, which the nodes work out.
import { lacewing, unwrap, v3, type Schemas } from '../api'
import { cluster, openEndpoints } from '../cluster'
import { ask } from '../feedback'
import { poll } from '../poll'
import { t } from '../texts'

export type Check = Schemas['ChecklistItem']

/** Asks whether to reject clients without credentials, and then does so in every zone that accepts them. */
export const requireLogin = () =>
	ask({
		title: t.start.require_title,
		text: t.start.require_means,
		action: t.start.actions.anonymous,
		async run() {
			const turnOff = (key: string) => unwrap(v3.PUT('/configs/{app}', { params: { path: { app: 'emqx' } }, body: { key, value: 'false' } }))
			await turnOff('mqtt.allow_anonymous')
			await cluster().setup.refresh()
			for (const zone of new Set(openEndpoints()?.map((e) => e.zone))) await turnOff(`zone.${zone}.allow_anonymous`) // these have their own setting
			await cluster().setup.refresh()
			return t.start.required
		},
	})

/** Polls the checklist without the given items or groups. */
export function useChecklist(skip?: string[]) {
	const fetch = (signal: AbortSignal) => unwrap(lacewing.GET('/checklist', { params: { query: { skip } }, signal }))
	return poll(async (signal) => (await fetch(signal)).items.filter((item) => item.status !== 'skipped'), 60, [() => cluster().setup.data.value?.default_password])
}

/** Returns what an item requires, in the user's language. */
export const titleOf = ({ id, title }: Check) => t.start.titles[id] ?? title
