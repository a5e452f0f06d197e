// The choice of a role, for admin users and API keys.
import { ask, type DialogField } from '../feedback'
import { plain } from '../format'
import type { Role } from '../login'
import { t } from '../texts'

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
