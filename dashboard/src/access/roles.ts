// The choice of an admin user's role, and of an API key's roles and topics.
import type { Schemas } from '../api'
import { ask, type DialogField } from '../feedback'
import { plain } from '../format'
import type { Role } from '../login'
import { t } from '../texts'
import { splitFilters } from '../topics/filters'

/** Returns the field for a role. Until every node enforces roles, only admin can be assigned. */
export const roleField = (supported: boolean, value: Role = 'viewer'): DialogField<never> => ({
	label: t.roles.role,
	type: 'radio',
	choices: supported ? Object.fromEntries(Object.entries(t.roles.names).filter(([role]) => role !== 'backend')) : { admin: t.roles.names.admin },
	details: t.roles.details,
	value: supported ? value : 'admin',
	hint: supported ? undefined : t.roles.unsupported,
})

export const changeRole = (name: string, current: Role, supported: boolean, save: (role: Role) => Promise<unknown>) =>
	ask({
		title: t.roles.change_title(plain(name)),
		action: t.common.save,
		fields: { role: roleField(supported, current) },
		run: ({ role }) => save(role as Role).then(() => t.common.saved),
	})

export const keyFields = (key?: Schemas['ApiKey']): Record<'roles' | 'topics', DialogField<never>> => ({
	roles: { label: t.roles.title, type: 'list', choices: t.roles.names, value: (key?.roles ?? [key?.role ?? 'viewer']).join(), hint: t.roles.key_roles, required: true },
	topics: { label: t.menu.topics, type: 'filters', value: key?.topics?.join('\n'), placeholder: 'chargers/#', hint: t.roles.key_topics, mono: true, blame: /topic/ },
})

/** Converts the values of `keyFields` for the API. */
export const permissionsOf = ({ roles, topics }: Record<'roles' | 'topics', string>, key?: Schemas['ApiKey']) => ({ roles: roles.split(',') as Role[], topics: splitFilters(topics, key?.topics) })
