// Dry runs of access rules.
import { lacewing, unwrap, type Schemas } from '../api'
import { warningText } from '../feedback'
import { count } from '../format'
import { t } from '../texts'

export const dryRun = (body: Schemas['AccessDryRunRequest']) => unwrap(lacewing.POST('/acl/dry_run', { body }))

/** Says in a sentence what would be lost. */
export function summary({ sessions, clients, subscriptions, topics, narrowed, queued, unchecked_nodes }: Schemas['AccessDryRun']): string {
	const a = t.acl
	const text = clients ? a.some_lose(count(clients), count(sessions), count(subscriptions), count(topics)) : a.none_lose(count(sessions))
	return [text, narrowed && a.narrowed(count(narrowed)), queued && a.at_risk(count(queued)), unchecked_nodes.length && t.common.missing(unchecked_nodes.join(', '))].filter(Boolean).join(' ')
}

/** The text of a confirmation: what would be lost, and the warnings about the rules. */
export const consequences = (result: Schemas['AccessDryRun']) => [summary(result), ...result.warnings.map(warningText)].join(' ')
