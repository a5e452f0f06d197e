// The definitions from which settings forms are generated.
import { lacewing, unwrap, type Schemas } from '../api'
import { t } from '../texts'
import { normalize } from '../units'

export type Setting = Schemas['DescribedSetting']
export type Values = Record<string, string>

export interface Entry {
	/** A key with a placeholder, such as headers.$name, is a template for keys that the user can add. */
	key: string
	type: string
	/** The value that applies while the key is not set. */
	default: string
	description: string
	choices?: string[]
	required?: boolean
	/** A value to show in the empty field. */
	example?: string
	/** The section of a key whose name does not show that it is about TLS. */
	section?: 'tls'
}

export const fetchSettings = async (node: string, signal?: AbortSignal) => (await unwrap(lacewing.GET('/nodes/{node}/settings', { params: { path: { node } }, signal }))).items

/** Returns a setting's value as one would write it, such as 30s for 30000. */
export const written = (s: Setting) => (s.auto ? 'auto' : normalize(s.type, s.value))

export function entryOf(s: Setting): Entry {
	const fallback = s.origin === 'default' && s.key !== s.pattern ? written(s) : normalize(s.type, s.default) // a default can be inherited from another key
	return { key: s.key, type: s.type, default: fallback, description: s.description, choices: s.choices }
}

const placeholder = /\$name|\$N|\bNAME\b/g
export const isTemplate = ({ key }: Entry) => key.search(placeholder) >= 0
export const fill = ({ key }: Entry, name: string) => key.replace(placeholder, () => name)
export const matches = ({ key }: Entry, concrete: string) => new RegExp(`^${key.replaceAll('.', '\\.').replace(placeholder, '[^.]+')}$`).test(concrete)

/** Returns the levels that all keys start with, such as "auth.pgsql.". */
export function commonPrefix(keys: string[]): string {
	const levels = keys[0]?.split('.').slice(0, -1) ?? []
	while (levels.length && !keys.every((key) => key.startsWith(levels.join('.') + '.'))) levels.pop()
	return levels.map((level) => level + '.').join('')
}

/** Returns a label for a key without its prefix: a translation if there is one, and otherwise the key in words. */
export function labelOf(key: string): string {
	const known = key.replace(/^ssl(_opts)?\./, '')
	if (Object.hasOwn(t.fields, known)) return t.fields[known]!
	const words = key.replace(/[._]/g, ' ').replace(/\b(acl|url|ssl|tls|dtls|id|dn|qos|jwt|jwks|ttl|sql|http|https|tcp|udp|ws|wss|api)\b/g, (word) => (word === 'qos' ? 'QoS' : word.toUpperCase())).replace(/\breq\b/, 'request')
	return words.charAt(0).toUpperCase() + words.slice(1)
}

/** Returns the values that are set, for APIs in which an absent key has its default. A stored empty value stays. */
export const withoutEmpty = (values: Values, stored: Values = {}) => Object.fromEntries(Object.entries(values).filter(([key, value]) => stored[key] === '' || value !== ''))
