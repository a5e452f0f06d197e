// Typed clients for the OpenAPI documents, authenticated with the console's login token:
//
//	const found = await unwrap(lacewing.GET('/clients', { params: { query: { q } } }))
import createClient, { type Middleware } from 'openapi-fetch'
import { ref } from 'vue'
import type { components, paths as Lacewing } from './gen/lacewing'
import type { paths as Node } from './gen/node'
import type { paths as V3 } from './gen/v3'
import { isUnreachable, showWarnings } from './feedback'
import { quoteNumbers, sentence } from './format'
import { expire, token } from './login'
import { t } from './texts'

export type Schemas = components['schemas']

/** The nodes that were missing from recent cluster-wide responses. */
export const missing = ref('')

let replacingToken = false

/** Runs work that revokes the login token. A poll that fails in the meantime does not count as an expired login. */
export async function renewing(work: () => Promise<void>) {
	replacingToken = true
	await work().finally(() => (replacingToken = false))
}

const session: Middleware = {
	onRequest({ request, schemaPath }) {
		if (token.value) return void request.headers.set('Authorization', `Bearer ${token.value}`)
		// The node would answer a call without a token with a Basic challenge, and the browser would ask for a password.
		const logsIn = schemaPath.startsWith('/login/') || (schemaPath === '/login' && request.method === 'POST')
		if (!logsIn) return new Response(null, { status: 401 })
	},
	onResponse({ request, response }) {
		if (response.status === 401 && !replacingToken && request.headers.get('Authorization') === `Bearer ${token.value}`) expire()
	},
}

const whole: Middleware = {
	onResponse({ response, schemaPath }) {
		// Not every response involves all nodes, so only the alerts, which are always polled, clear the list.
		const nodes = response.headers.get('X-Cluster-Partial')
		if (nodes || schemaPath === '/troubles') missing.value = nodes ?? ''
	},
}

const warning: Middleware = {
	onResponse({ request, response }) {
		if (request.method !== 'GET' && response.ok) showWarnings(warningsOf(response))
	},
}

// Parsing would round the numbers in the rows of a rule, so `rowText` gets them as text.
const digits: Middleware = {
	async onResponse({ response, schemaPath }) {
		if (response.ok && ['/rules/test', '/rules/trial'].includes(schemaPath)) return new Response(quoteNumbers(await response.text()), response)
	},
}

// API v3 has two response formats. This converts the one with `code` and `data` to the one with `items`.
const dialect: Middleware = {
	async onResponse({ response }) {
		if (!response.headers.get('Content-Type')?.includes('json')) return
		const body = await response.clone().json()
		if (typeof body?.code !== 'number') return
		const { status, headers } = response
		if (body.code !== 0) return 'message' in body ? Response.json(body, { status: status < 400 ? 500 : status }) : undefined
		if (!('data' in body)) return
		return Response.json(body.meta ? { items: body.data, meta: body.meta } : body.data, { status, headers: { 'X-Cluster-Partial': headers.get('X-Cluster-Partial') ?? '' } })
	},
}

export const lacewing = createClient<Lacewing>({ baseUrl: 'api/lacewing/v1', querySerializer: { array: { style: 'form', explode: false } } })
export const node = createClient<Node>({ baseUrl: 'api/node' })
export const v3 = createClient<V3>({ baseUrl: 'api/v3' })
/** Like `lacewing`, for a dry run whose caller shows the warnings itself. */
export const trial = createClient<Lacewing>({ baseUrl: 'api/lacewing/v1' })
lacewing.use(session, whole, warning, digits)
trial.use(session, whole)
node.use(session, warning)
v3.use(session, whole, dialect, warning) // responses pass these from right to left

/** A failed API call. Status 0 means that there was no response. */
export class ApiError extends Error {
	constructor(
		public status: number,
		message: string,
		/** The response body. */
		public body?: unknown,
	) {
		super(message)
	}
}

type Answer<T> = { data?: T; error?: unknown; response: Response }

/** Awaits an API call and returns its response body, or throws an ApiError. */
export async function unwrap<T>(call: Promise<Answer<T>>): Promise<T> {
	let answer: Answer<T>
	try {
		answer = await call
	} catch (error) {
		if ((error as Error).name === 'AbortError') throw error
		isUnreachable.value = true
		throw new ApiError(0, t.common.no_answer)
	}
	const { data, error, response } = answer
	isUnreachable.value = [502, 504].includes(response.status) // from a proxy
	if (response.ok) return data as T
	const message = typeof error === 'string' ? error.trim() : (error as { message?: string } | undefined)?.message
	const isStale = (error as Schemas['Failure'] | undefined)?.code === 'stale_version'
	throw new ApiError(response.status, isStale ? t.common.changed_elsewhere : describe(response.status, message), error)
}

/** Returns the texts of the broker's Warning headers as sentences. Each is a quoted string with Go's escapes. */
export function warningsOf(response: Response): string[] {
	const escapes = /\\(u\w{4}|U\w{8}|["\\])/g
	const unescape = (_: string, code: string) => (code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : code)
	const warnings = (response.headers.get('Warning') ?? '').matchAll(/299 lacewing "((?:[^"\\]|\\.)*)"/g)
	return [...warnings].map(([, text]) => sentence(text!.replace(escapes, unescape)))
}

/** Returns the sentence for a failed call. */
export function describe(status: number, message?: string): string {
	if (status === 412) return t.common.changed_elsewhere
	if (!message || message.startsWith('<')) return t.common.http_error(status) // a proxy's error page
	if (/^context deadline exceeded$/i.test(message)) return t.common.timed_out
	return Object.hasOwn(t.common.errors, message) ? t.common.errors[message]! : sentence(message.replace(/^update: /gm, '')) // the source of a rejected setting
}

/** The header that makes a change fail with 412 unless the object is still the version that the user saw. */
export const ifMatch = (seen?: { etag?: string } | null) => ({ 'If-Match': seen?.etag })

/** For `catch`: turns "not found" into null. */
export function orNull(fault: ApiError): null {
	if (fault.status === 404) return null
	throw fault
}

/** Downloads a response as a file. */
export async function download(call: Promise<Answer<Blob>>, name: string): Promise<Blob> {
	const blob = await unwrap(call)
	saveBlob(blob, name)
	return blob
}

export function saveBlob(blob: Blob, name: string) {
	const link = Object.assign(document.createElement('a'), { href: URL.createObjectURL(blob), download: name })
	link.click()
	setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}
