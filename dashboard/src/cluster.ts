// The state of the cluster that the frame and several views share. It is polled once for all of them.
import { computed } from 'vue'
import { lacewing, unwrap } from './api'
import { editedDrafts } from './drafts'
import { poll } from './poll'
import { parameter } from './route'

const start = () => ({
	alerts: poll((signal) => unwrap(lacewing.GET('/troubles', { signal })), 5),
	nodes: poll((signal) => unwrap(lacewing.GET('/nodes', { signal })), 5),
	setup: poll((signal) => unwrap(lacewing.GET('/setup', { signal })), 15),
})
let shared: ReturnType<typeof start>

/** Starts polling. The frame calls this before it shows a view. */
export const watchCluster = () => (shared = start())
export const cluster = () => shared

/** The names of the running nodes, sorted. A tiebreaker is last, so that no page shows it by default. */
export function runningNodes(): string[] {
	const running = shared.nodes.data.value?.items.filter((n) => n.running) ?? []
	return running.toSorted((a, b) => Number(!!a.tiebreaker) - Number(!!b.tiebreaker)).map((n) => n.node)
}

/** The node that a per-node page shows. The default does not depend on which node answers behind a load balancer. */
export function chosenNode() {
	const named = parameter('node', '')
	// A draft must not be lost because another node has become the first.
	const first = computed<string | undefined>((before) => (before && editedDrafts().length ? [before, ...runningNodes()] : runningNodes())[0])
	return computed({ get: () => named.value || first.value || '', set: (name) => (named.value = name) })
}

/** Splits a listener's address, and says whether only its own machine can reach it. */
export function parseAddress(address: string) {
	const at = address.lastIndexOf(':')
	const host = address.slice(0, Math.max(at, 0))
	return { host, port: address.slice(at + 1), wildcard: ['', '0.0.0.0', '[::]'].includes(host), local: /^(127\.|\[::1\])/.test(host) }
}

/** The listeners that accept clients without credentials. The internal listener does so by design, but only on loopback. */
export const openEndpoints = () => shared.setup.data.value?.endpoints.filter((e) => e.anonymous && !(e.zone === 'internal' && parseAddress(e.address).local))
