// Dead letters, and the mistakes in rules that cause them. The node's file has a web hook, a stream and the sink archive. Their receiver rejects
// the word "poison".
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, row, see, submit, answer, publish, inspect, logIn, request, call }) {
	const api = 'api/lacewing/v1/'
	const get = async (path) => (await request('GET', api + path)).json()
	const send = async (method, path, body) => same((await call(method, api + path, body)) < 300, true, `success of ${method} ${path}`)
	const putRule = (name, sql, sink) => send('PUT', `rules/${name}`, { sql, actions: [{ type: 'sink', sink }] })
	const sent = async (sink) => (await get(`sinks/${sink}`)).nodes[0].sent
	await logIn('ada', 'a password')

	await step('a repair shows its rows first, and keeps what it cannot repair', async () => {
		await putRule('readings', 'SELECT payload.note AS temp FROM "readings/#"', 'archive')
		await publish('readings/1', '{"note":"poison","temp":21}')
		await publish('readings/2', `{"note":"poison","temp":22,"log":"${'x'.repeat(1024)}"}`)
		await go('sink/archive?tab=dead_letters')
		await row('readings/2').waitFor()
		same(await main.getByText(/backfill|delete these/).count(), 0, 'advice to delete')
		await button('Repair all').click()
		await see('The rule yields the same row as before', dialog)
		same(await button('Repair', dialog).isDisabled(), true, 'nothing is repairable')
		await answer('Cancel')

		await putRule('readings', 'SELECT payload.temp AS temp FROM "readings/#"', 'archive')
		await button('Repair all').click()
		await see('Repairable: 1. New rows: 1. Would stay: 1.', dialog)
		await see('{"temp":21}', dialog)
		await inspect('dry run of a repair')
		same([(await get('connectors/sink/archive/dead_letters')).total, await sent('archive')], [2, 0], 'dead letters and sent rows after a dry run')
		await submit('Repair')
		await see('Repaired: 1. Rows queued: 1. Still dead letters: 1.', dialog)
		await see('It has only the first 1024 bytes', dialog)
		await answer('Close')
		await row('readings/1').waitFor({ state: 'detached' })
	})

	await step('a double click retries once, and a failed retry keeps the first time', async () => {
		const [before] = (await get('connectors/sink/archive/dead_letters')).items
		let retries = 0
		page.on('request', (r) => (retries += r.url().endsWith('/retry')))
		await button('Retry all').dblclick()
		await see('Queued again: 1.')
		await row('readings/2').waitFor()
		const [after] = (await get('connectors/sink/archive/dead_letters')).items
		same([retries, after.received_at.slice(0, 19), after.id === before.id], [1, before.received_at.slice(0, 19), false], 'retries, first time, and same letter')
		await main.getByRole('columnheader', { name: 'First queued' }).waitFor()
	})

	await step('the dialog of a backfill says in local time that the rule has run on the period', async () => {
		const created = Date.parse((await get('rules/readings')).created_at)
		const streams = await get('streams')
		streams.items[0].oldest = new Date(created + 5000).toISOString()
		await page.route(/\/streams$/, (route) => route.fulfill({ json: streams }))
		await Promise.all([page.waitForResponse(/\/streams$/), go('rule/readings')])
		await button('Backfill').click()
		await see('so it has already processed this time range', dialog)
		await see('repair its dead letters instead', dialog)
		await submit('Start backfill')
		await dialog.locator('[data-field=until]').getByRole('alert').waitFor()
		same(await dialog.getByText(/state until|\dZ/).count(), 0, 'wording of the API')
		await answer('Cancel')
		await page.unrouteAll()
	})

	await step('the dead letters of a deleted sink go to the new one only after a question', async () => {
		const { url } = (await get('sinks/archive')).settings
		const create = (settings) => send('POST', 'sinks', { name: 'moved', type: 'http', settings })
		await create({ url: `${url}/a` })
		await putRule('moved', 'SELECT payload FROM "moved"', 'moved')
		await publish('moved', 'poison')
		await go('sink/moved?tab=dead_letters')
		await row('422').waitFor()
		await send('DELETE', 'rules/moved')
		await send('DELETE', 'sinks/moved')
		await create({ url: `${url}/b`, body: 'harmless' })
		await row('For an earlier destination').waitFor()
		await button('Retry all').click()
		await see(`Earlier destination: ${url}.`, dialog)
		await answer('Cancel')
		same([(await get('connectors/sink/moved/dead_letters')).total, await sent('moved')], [1, 0], 'dead letters and sent rows')
		await button('Retry').click()
		await answer('Send to the new destination')
		await see('Queued again: 1.')
	})

	await step('a rule shows its own dead letters and a field that is always missing', async () => {
		await putRule('typo', 'SELECT payload.tmp AS temp FROM "typo"', 'moved')
		await publish('typo', 'notjson')
		await go('rules')
		await row('typo').filter({ hasText: 'Enabled, with warnings' }).waitFor()
		await go('rule/typo')
		await see('The rule has failed on some inputs. Dead letters: 1.')
		await button('Show them').click()
		for (const temp of [1, 2]) await publish('typo', `{"temp":${temp}}`)
		await see('missing in all recent messages: payload.tmp.')
		await inspect('rule with a missing field')
		await button('Retry all').click()
		await see('A retry would use up the dead letters', dialog)
		await answer('Cancel')
		await publish('typo', '{"tmp":3}')
		await main.getByText('missing in all recent messages').waitFor({ state: 'detached' })
	})

	await step('a rule does not claim that there are no sinks while they load', async () => {
		await page.route(/\/sinks$/, () => {})
		await go('rule/typo')
		await see('Loading', main.locator('.rule-actions'))
		same(await main.getByText('There are no sinks').count(), 0, 'claims')
		await page.unrouteAll({ behavior: 'ignoreErrors' })
	})

	await step('the dead letter of a web hook has its topic, and begins with its reason', async () => {
		await publish('alarms/fire', 'poison')
		await go('webhook?tab=dead_letters')
		await row('alarms/fire').getByRole('cell', { name: /^the receiver answered 422/ }).waitFor()
	})

	await step('messages of one millisecond get a time axis of fractions', async () => {
		const at = new Date().toISOString()
		const items = [1, 2, 3].map((n) => ({ topic: 'burst', at, payload: btoa(n), qos: 0, retain: false, size: 1 }))
		await page.evaluate(() => {
			const { fillText } = CanvasRenderingContext2D.prototype
			window.labels = []
			CanvasRenderingContext2D.prototype.fillText = function (text, ...rest) {
				window.labels.push(text)
				fillText.call(this, text, ...rest)
			}
		})
		await page.route(/\/messages\?/, (route) => route.fulfill({ json: { items: items.splice(0), missed: 0, next: 'x' } }))
		await go('topics/burst')
		await page.waitForFunction(() => window.labels.some((text) => /^\d\d:\d\d\.\d{3}$/.test(text)))
		await page.unrouteAll({ behavior: 'ignoreErrors' })
	})
}
