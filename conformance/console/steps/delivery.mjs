// Whether rows arrive, and what the web hook posts. The node's file has a web hook, a stream, the sink archive, which rejects the word
// "poison", and the sink down, which is unreachable.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, link, field, row, see, submit, answer, publish, until, inspect, logIn, request, call, write }) {
	const api = 'api/lacewing/v1/'
	const get = async (path) => (await request('GET', api + path)).json()
	const putRule = async (name, rule) => same(await call('PUT', `${api}rules/${name}`, rule), 200, `status of saving ${name}`)
	await logIn('ada', 'a password')

	await step('no click adds an action twice, and a backfill ends at the creation of the rule', async () => {
		for (const n of [1, 2, 3]) await publish('readings/1', `{"n":${n}}`)
		await Promise.all([page.waitForResponse(/\/sinks$/), go('rule')])
		await field('Name').fill('readings')
		await write('SQL', 'SELECT payload.n AS n FROM "readings/#"')
		await button('Write to sink').dblclick()
		await field('Sink').selectOption('archive')
		await button('Log').click()
		same(await button('Log').isDisabled(), true, 'a second log action is disabled')
		await button('Create').click()
		await button('Backfill').waitFor()
		same((await get('rules/readings')).actions, [{ sink: 'archive', type: 'sink' }, { type: 'log' }], 'actions')
		await publish('readings/1', '{"n":4}')
		await button('Backfill').click()
		await see('Leave it empty to end at the rule’s creation', dialog)
		await answer('Start backfill')
		await see('Done', main.locator('.backfill'))
		same((await get('rules/readings/backfill')).rows, 3, 'rows of the backfill')
		await button('Write to sink').click()
		same(await field('Sink').last().locator('option').allInnerTexts(), ['down'], 'sinks of a second action')
		same(await button('Write to sink').isDisabled(), true, 'a third sink action is disabled')
	})

	await step('a rule links to the dead letters of its sink', async () => {
		await go('rule/readings')
		await publish('readings/1', '{"n":"poison"}')
		await until(link('Open its dead letters'), () => publish('readings/1', '{"n":5}'))
		await see('Enabled, with warnings')
		await link('Open its dead letters').click()
		await see('A retry sends these stored rows again')
	})

	await step('a rule shows its failing sink and its warnings', async () => {
		await putRule('stuck', { sql: 'SELECT topic FROM "stuck/#"', actions: [{ type: 'sink', sink: 'down' }] })
		await putRule('typo', { sql: 'SELECT clientid FROM "x/#" WHERE temp > 30' })
		await publish('stuck/1', 'x')
		await go('rules')
		await row('typo').filter({ hasText: 'Enabled, with warnings' }).waitFor()
		await row('stuck').filter({ hasText: 'Sink failing' }).waitFor()
		await go('rule/typo')
		await see('write payload.temp')
		await go('rule/stuck')
		await see('The sink down is failing, so the rows do not arrive. Queued rows: 1.')
		await inspect('rule with a failing sink')
		await link('Open the sink').click()
		await page.getByRole('heading', { name: 'down', exact: true }).waitFor()
	})

	await step('the dead letters of a rule are counted when it keeps no more, and during a retry', async () => {
		const sql = 'SELECT payload.a AS a FROM "broken/#"'
		await putRule('broken', { sql, dead_letters: true })
		for (const payload of ['no JSON', 'nor this']) await publish('broken/1', payload)
		await putRule('broken', { sql, dead_letters: false })
		await go('rules')
		same((await row('broken/#').getByRole('cell').last().innerText()).trim(), '2', 'dead letters in the list')
		await go('rule/broken')
		// The page must not claim that there are none, however long the inputs stay in the queue.
		await button('Retry all').waitFor()
		await page.route(/dead_letters\?/, (route) => route.fulfill({ json: { items: [], total: 0 } }))
		await button('Retry all').click()
		await see('Any that fail again will appear here.')
		await page.unrouteAll()
		await button('Retry all').waitFor()
	})

	await step('the web hook keeps its filter, and asks before it posts more', async () => {
		const filter = field('message.publish: Topic filter')
		await go('webhook?tab=settings')
		await field('message.publish').uncheck()
		await field('message.publish').check()
		same(await filter.inputValue(), 'alarms/#', 'filter after two clicks')
		await filter.fill('')
		await button('Save').click()
		await see('The web hook will post more than before: message.publish.', dialog)
		await answer('Cancel')
		same((await get('overrides')).items, [], 'stored settings')

		await filter.fill('alarms/fire')
		await button('Save').click()
		await button('Use the configuration file').click()
		await submit('Use the configuration file')
		await see('The web hook will post more than before: message.publish (alarms/#).', dialog)
		await answer('Use the configuration file anyway')
		await button('Use the configuration file').waitFor({ state: 'hidden' })
	})

	await step('a web hook that only a file sets is deleted', async () => {
		await button('Delete').click()
		await answer('Delete')
		await see(/deleted/i)
	})
}
