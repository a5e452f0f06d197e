// Requests about access groups.
import { withPending } from '../actions'
import { lacewing, unwrap, type Schemas } from '../api'
import { showWarnings } from '../feedback'
import { can } from '../login'
import { to } from '../route'
import { t } from '../texts'
import { consequences, dryRun } from './acl'

type Change = Schemas['GroupChange']

export const linkToGroup = (group: string) => to('acl', '', { tab: 'groups', group })

export const findGroup = async (name: string, signal?: AbortSignal) => (await unwrap(lacewing.GET('/acl/groups', { params: { query: { name } }, signal }))).items[0] ?? null

/** Stores changes in one step, and returns the text of the toast. */
export async function changeGroups(...items: Change[]) {
	const applied = await unwrap(lacewing.PATCH('/acl/groups', { body: { items } }))
	showWarnings(applied.warnings)
	return withPending(t.groups.saved, applied)
}

/** Says what clients would lose by changes, if anything. A provisioner may not see the clients. */
export async function describeLosses(...groups: Change[]) {
	const result = can('operator') ? await dryRun({ groups }) : undefined
	return result?.clients ? consequences(result) : undefined
}
