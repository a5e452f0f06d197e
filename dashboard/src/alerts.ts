// The active alerts, polled once for both the page header and the overview.
import { unwrap, lacewing } from './api'
import { poll } from './poll'

let shared: ReturnType<typeof start> | undefined
const start = () => poll((signal) => unwrap(lacewing.GET('/troubles', { signal })), 5)

/** Starts polling. The header calls this, and the overview shares the result. */
export const watchAlerts = () => (shared = start())
export const alerts = () => shared!
