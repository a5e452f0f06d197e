// Requests about access groups.
import { watch, type Ref } from 'vue'
import { withPending } from '../actions'
import { lacewing, unwrap, type Schemas } from '../api'
import { showWarnings } from '../feedback'
import { to } from '../route'
import { t } from '../texts'

export const linkToGroup = (group: string) => to('acl', '', { tab: 'groups', group })

export const findGroup = async (name: string, signal?: AbortSignal) => (await unwrap(lacewing.GET('/acl/groups', { params: { query: { name } }, signal }))).items[0] ?? null

export const findMemberships = (query: { group?: string; username: string; limit?: number }) => unwrap(lacewing.GET('/acl/memberships', { params: { query } }))

/** Stores changes in one step, and returns the text of the toast. */
export async function changeGroups(...items: Schemas['GroupChange'][]) {
	const applied = await unwrap(lacewing.PATCH('/acl/groups', { body: { items } }))
	showWarnings(applied.warnings)
	return withPending(t.groups.saved, applied)
}

/** Reloads a page of rows when the first of their memberships expires. */
export function refreshAtExpiry(page: Ref<{ items: { until?: string }[] } | undefined>, refresh: () => unknown) {
	watch(page, (now, _, onCleanup) => {
		const waits = (now?.items ?? []).map(({ until }) => (until ? Date.parse(until) - Date.now() : 0)).filter((wait) => wait > 0)
		const day = 86_400_000 // a much longer timer would overflow
		const timer = setTimeout(refresh, Math.min(day, ...waits) + 500)
		onCleanup(() => clearTimeout(timer))
	})
}
