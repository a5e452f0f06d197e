// What the dialogs say about a name before they use it. These are hints: a role that may not read the answer gets none.
import { lacewing, unwrap } from '../api'
import { count, plain } from '../format'
import { can } from '../login'
import { t } from '../texts'

type Kind = 'username' | 'client_id'

const fetchTenants = async () => (can('viewer') ? (await unwrap(lacewing.GET('/tenants'))).items.map(({ name }) => name) : [])
const findClients = async (q: string) => (can('viewer') ? (await unwrap(lacewing.GET('/clients', { params: { query: { q, limit: 100 } } }))).items : [])

/** Says that a new user's name looks like that of a tenant's user, although there is no such tenant. */
export async function checkTenantPrefix(name: string) {
	const prefix = /^([a-z][a-z\d-]{2,31}):/i.exec(name)?.[1]
	const tenants = prefix ? await fetchTenants() : []
	return tenants.length > 0 && !tenants.includes(prefix!) && t.devices.no_such_tenant(plain(prefix!))
}

/** Says that a new user would take over the sessions of an earlier one. */
export async function checkLeftoverSessions(kind: Kind, name: string) {
	const found = await findClients(kind === 'username' ? `user=${name}` : `id:${name}`)
	const left = found.filter((client) => !client.connected && client[kind] === name)
	return left.length > 0 && t.devices.has_sessions(count(left.length))
}

/** Says that a name belongs only to a tenant's client, whose stored name has a prefix. */
export async function checkMissingPrefix(kind: Kind, name: string) {
	const tenants = await fetchTenants()
	if (!tenants.length) return false
	const users = await unwrap(lacewing.GET('/device_users', { params: { query: { kind, q: name, limit: 100 } } }))
	const clients = await findClients(`${kind === 'username' ? 'user' : 'id'}:*${name}`)
	const known = [...users.items.map((user) => user.name), ...clients.map((client) => client[kind])]
	const meant = tenants.map((tenant) => `${tenant}:${name}`).find((stored) => known.includes(stored))
	return !!meant && !known.includes(name) && t.bans.lacks_prefix(plain(meant))
}

/** Says that a password begins or ends with a space, which usually comes from copying it. */
export const checkSpaces = (password: string) => password !== password.trim() && t.devices.password_spaces
