// What is wrong now: asked once for the head of the page and for the view Now.
import { ask, lacewing } from './api'
import { poll } from './poll'

let shared: ReturnType<typeof start> | undefined
const start = () => poll((signal) => ask(lacewing.GET('/troubles', { signal })), 5)

/** The head of the page begins, the view shares its answers. */
export const watchTroubles = () => (shared = start())
export const troubles = () => shared!
