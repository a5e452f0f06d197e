// The dialogs of a sale: moving rules to another group, and deleting what the seller has left behind.
import { nextTick } from 'vue'
import { withPending } from '../actions'
import { lacewing, unwrap, type ApiError, type Schemas } from '../api'
import { ask, showWarnings, warningText, type DialogField } from '../feedback'
import { count, fromLocalInput, plain, toLocalInput } from '../format'
import { t } from '../texts'
import { dryRun, summary } from './acl'
import { blameLines, lineOf, parseRules, type Rule } from './lists'

type Cleanup = Schemas['SaleCleanup']
type Counts = Schemas['SaleCleanupResult']
type Names = Record<'users' | 'retained', string>
const g = t.groups

/** The last sale to each group that has left data behind, with the cleanup that is still to be done. */
const openSales = new Map<string, Cleanup>()

const cleanupFields = (cleanup?: Cleanup): Record<keyof Names, DialogField<never>> => ({
	users: { label: g.end_sessions, type: 'filters', value: cleanup?.device_users?.join('\n'), hint: g.end_sessions_hint, mono: true },
	retained: { label: g.delete_retained, type: 'filters', value: cleanup?.retained?.join('\n'), hint: g.delete_retained_hint, mono: true, blame: /retained messages only/ },
})

// A username or a topic can contain a comma, so only line breaks separate them.
const splitLines = (text: string) => text.split('\n').map((line) => line.trim()).filter(Boolean)

function cleanupOf({ users, retained }: Names): Cleanup | undefined {
	return users.trim() || retained.trim() ? { device_users: splitLines(users), retained: splitLines(retained) } : undefined
}

const describeCounts = ({ sessions, messages, retained }: Counts) => g.cleanup_counts(count(sessions), count(messages), count(retained))

function describePlan(counts?: Counts) {
	return counts && [g.will_delete(describeCounts(counts)), counts.unfinished_nodes && g.uncounted(counts.unfinished_nodes.join(', '))].filter(Boolean).join(' ')
}

/** Runs a dry run once for the same values. Its counts change with the traffic, and each new text would have to be confirmed again. */
function oncePerInput<Values>(describe: (values: Values) => Promise<string | undefined>) {
	let last: { input: string; text?: string } | undefined
	return async (values: Values) => {
		const input = JSON.stringify(values)
		if (last?.input !== input) last = { input, text: await describe(values) }
		return last.text
	}
}

/** Asks for the rules that move from a group to another one, and for what to delete with them. */
export async function moveRules(seller: string, stored: Rule[], refresh: () => Promise<unknown>) {
	function plan(values: Names & { target: string; rules: string }) {
		const rules = parseRules(values.rules, stored)
		return { rules, items: [{ name: seller, remove_rules: rules }, { name: values.target, add_rules: rules }], cleanup: cleanupOf(values) }
	}
	let unfinished: { buyer: string; nodes: string[] } | undefined
	await ask({
		title: g.move,
		text: g.move_means,
		action: g.move,
		confirmation: g.confirm_move,
		fields: {
			target: { label: g.target, required: true, mono: true, trims: true, check: (name) => name === seller && g.same_group },
			rules: { label: t.acl.rules, type: 'text', value: stored.map(lineOf).join('\n'), required: true, mono: true },
			...cleanupFields(),
		},
		warn: oncePerInput(async (values) => {
			const { rules, items, cleanup } = plan(values)
			const result = await dryRun({ groups: items, cleanup }).catch(blameLines(rules))
			const losses = (result.clients > 0 || result.unchecked_nodes.length > 0) && summary(result)
			return [losses, describePlan(result.cleanup), result.retained_left && g.would_stay(count(result.retained_left)), ...result.warnings.map(warningText)].filter(Boolean).join('\n')
		}),
		async run(values) {
			const { items, cleanup } = plan(values)
			const applied = await unwrap(lacewing.PATCH('/acl/groups', { body: { items, cleanup } })).catch((fault: ApiError) => {
				if (cleanup && (fault.status === 0 || fault.status >= 500)) fault.message += ` ${g.move_unknown}`
				throw fault
			})
			const [buyer, nodes, left] = [values.target, applied.cleanup?.unfinished_nodes, applied.retained_left]
			if (nodes || left) openSales.set(buyer, { ...(nodes && cleanup), before: applied.changed_at })
			unfinished = nodes && { buyer, nodes }
			await refresh()
			showWarnings([nodes && g.unfinished_later(nodes.join(', '), plain(buyer)), left && g.stay(count(left), plain(buyer)), ...applied.warnings].filter((text) => typeof text === 'string'))
			return withPending(applied.cleanup && !nodes ? `${g.saved} ${g.deleted(describeCounts(applied.cleanup))}` : g.saved, applied)
		},
	})
	await nextTick() // the first dialog has to close
	if (unfinished) await cleanUpSale(unfinished.buyer, `${g.moved} ${g.unfinished(unfinished.nodes.join(', '))}`)
}

/** Asks what to delete of the data from before a sale. It moves no rules. */
export function cleanUpSale(buyer: string, state = '') {
	const sale = openSales.get(buyer)
	const soldAt = toLocalInput(sale?.before)
	const items = [{ name: buyer }]
	const plan = (values: Names & { before: string }) => ({ ...cleanupOf(values), before: fromLocalInput(values.before, sale?.before) })
	const fields = cleanupFields(sale)
	return ask({
		title: g.clean_up,
		text: `${state} ${g.clean_up_means(plain(buyer))}`.trim(),
		action: t.common.delete,
		confirmation: g.confirm_cleanup,
		danger: true,
		fields: {
			before: { label: g.sold_at, type: 'datetime-local', value: soldAt, hint: g.sold_at_hint, required: true, check: (time) => time !== soldAt && Date.parse(time) > Date.now() && g.in_future },
			users: { ...fields.users, check: (_, all) => !cleanupOf(all) && g.nothing_named },
			retained: fields.retained,
		},
		warn: oncePerInput(async (values) => describePlan((await dryRun({ groups: items, cleanup: plan(values) })).cleanup)),
		async run(values) {
			const cleanup = plan(values)
			openSales.set(buyer, cleanup)
			const counts = (await unwrap(lacewing.PATCH('/acl/groups', { body: { items, cleanup } }))).cleanup!
			const text = g.deleted(describeCounts(counts))
			if (counts.unfinished_nodes) throw new Error(`${text} ${g.unfinished(counts.unfinished_nodes.join(', '))}`) // the dialog stays open for another attempt
			openSales.delete(buyer)
			return text
		},
	})
}
