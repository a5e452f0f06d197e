// Whether the rows of a rule arrive.
import type { Schemas } from '../api'
import type { Connector } from '../connectors/connectors'

export const sinksOf = (rule: Schemas['Rule'], connectors: Connector[] = []) => connectors.filter(({ kind, name }) => kind === 'sink' && rule.actions.some(({ sink }) => sink === name))

/** Whether a sink leaves its rows in the queue, although nobody has stopped it. */
export const isFailing = ({ state, nodes }: Connector) => state === 'away' || nodes.some(({ blocked, queue }) => blocked && queue > 0)

export const needsAttention = (sink: Connector) => isFailing(sink) || sink.state === 'stopped' || sink.dead_letters > 0
