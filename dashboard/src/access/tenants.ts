// The actions on tenants.
import { ifMatch, lacewing, unwrap, type Schemas } from '../api'
import { ask, type DialogField } from '../feedback'
import { count } from '../format'
import { t } from '../texts'
import { amountOf, normalize } from '../units'

export type Tenant = Schemas['Tenant']

const s = t.tenants
const paramsOf = (tenant: Tenant) => ({ path: { tenant: tenant.name }, header: ifMatch(tenant) })

/** Converts a size such as 1.5GB to one without a fraction, which the API requires. */
const wholeSize = (text: string) => (text.includes('.') ? normalize('bytesize', String(Math.round(amountOf('bytesize', text) ?? NaN))) : text)

type Quotas = Record<'scope' | 'max_connections' | 'max_sessions' | 'max_subscriptions' | 'max_storage' | 'publish_limit' | 'burst' | 'when_full' | 'zone', string>

/** Splits a publish limit. After its comma comes either a burst size, as in 2,500, or a period, as in 10,1m. */
function parseLimit(text = '0') {
	const [amount = '0', second = ''] = text.split(',').map((part) => part.trim())
	const isPeriod = /[a-z]/i.test(second)
	return { amount: Number(amount), burst: isPeriod ? 0 : Number(second), period: isPeriod ? second : '' }
}

/** Describes a publish limit in words, or returns undefined if there is none. */
export function describeLimit(text: string) {
	const { amount, burst, period } = parseLimit(text)
	if (!amount) return undefined
	if (period) return s.per_period(count(amount), period)
	return burst ? s.with_burst(count(amount), count(burst)) : s.per_second(count(amount))
}

function checkBurst(text: string, all: Quotas) {
	if (!/^\d{0,9}$/.test(text.trim())) return s.not_a_count
	const hasNoRate = all.publish_limit.includes('/') || Number(all.publish_limit) === 0
	return Number(text) > 0 && hasNoRate && s.burst_needs_rate
}

function limitFields(tenant?: Tenant): Record<'publish_limit' | 'burst', DialogField<keyof Quotas>> {
	const { amount, burst, period } = parseLimit(tenant?.publish_limit)
	return {
		publish_limit: {
			label: s.publish_limit,
			value: period ? `${amount}/${period}` : String(amount),
			hint: s.publish_limit_about,
			required: true,
			check: (text) => !/^\d+(\/[\w. ]*[a-z])?$/i.test(text.trim()) && s.not_a_count,
			blame: /publish_limit/,
		},
		burst: { label: s.burst, type: 'integer', value: burst ? String(burst) : '', placeholder: t.common.optional, hint: s.burst_about, check: checkBurst },
	}
}

const countField = (label: string, value = 0): DialogField<keyof Quotas> => ({ label, type: 'integer', value: String(value), hint: s.zero_means, required: true, check: (text) => !/^\d{1,9}$/.test(text.trim()) && s.not_a_count })

const quotaFields = (tenant?: Tenant): Record<keyof Quotas, DialogField<keyof Quotas>> => ({
	scope: { label: s.scope, choices: s.scopes, value: tenant ? (tenant.scope ?? 'node') : 'cluster', blame: /upgrade/ },
	max_connections: countField(s.connections, tenant?.max_connections),
	max_sessions: countField(s.sessions, tenant?.max_sessions),
	max_subscriptions: countField(s.subscriptions, tenant?.max_subscriptions),
	max_storage: { label: s.storage_bytes, type: 'bytesize', value: tenant?.max_storage_bytes ? tenant.max_storage : '0GB', hint: s.zero_means, required: true, blame: /max_storage/ },
	...limitFields(tenant),
	when_full: { label: s.when_full, choices: s.when_full_choices, value: tenant?.when_full ?? 'zone' },
	zone: { label: s.zone, value: tenant?.zone, placeholder: t.common.optional, hint: s.zone_about, mono: true, blame: /the zone/ },
})

const specOf = (q: Quotas): Schemas['TenantSpec'] => ({
	scope: q.scope as Tenant['scope'],
	max_connections: Number(q.max_connections),
	max_sessions: Number(q.max_sessions),
	max_subscriptions: Number(q.max_subscriptions),
	max_storage: /^0+\s*[a-z]*$/i.test(q.max_storage) ? '0' : wholeSize(q.max_storage),
	publish_limit: Number(q.burst) ? `${Number(q.publish_limit)},${Number(q.burst)}` : q.publish_limit.replace(/\/\s*(?=[a-z])/i, '/1').replace('/', ','),
	when_full: q.when_full as Tenant['when_full'],
	zone: q.zone,
})

export const create = () =>
	ask({
		title: s.new,
		action: t.common.add,
		fields: { name: { label: t.common.name, required: true, mono: true, trims: true, check: (name) => !/^[a-z][a-z0-9-]{2,31}$/.test(name) && s.name_rule, blame: /already exists|has its prefix/ }, ...quotaFields() },
		async run({ name, ...quotas }) {
			await unwrap(lacewing.POST('/tenants', { body: { name, ...specOf(quotas) } }))
			return s.created(name)
		},
	})

export const change = (tenant: Tenant) =>
	ask({
		title: s.change_title(tenant.name),
		text: s.change_means,
		action: t.common.save,
		fields: quotaFields(tenant),
		async run(quotas) {
			const body = specOf(quotas)
			const shown = quotaFields(tenant)
			if (quotas.max_storage === shown.max_storage.value) body.max_storage = tenant.max_storage
			if (quotas.publish_limit === shown.publish_limit.value && quotas.burst === shown.burst.value) body.publish_limit = tenant.publish_limit
			await unwrap(lacewing.PUT('/tenants/{tenant}', { params: paramsOf(tenant), body }))
			return t.common.saved
		},
	})

export const remove = (tenant: Tenant) =>
	ask({
		title: t.access.delete_title(tenant.name),
		text: s.delete_means,
		action: t.common.delete,
		danger: true,
		fields: { name: { label: s.confirm_name, required: true, mono: true, check: (name) => name.trim() !== tenant.name && s.other_name } },
		async run() {
			const request = lacewing.DELETE('/tenants/{tenant}', { params: paramsOf(tenant) })
			await unwrap(request)
			return (await request).response.status === 202 ? s.closed(tenant.name) : t.access.deleted(tenant.name)
		},
	})
