// Rules and sinks.
import { same } from '../session.mjs'

export default async function ({ page, main, step, go, button, link, field, row, see, errorAt, publish, until, picture, endpoint, call, write }) {
	await step('the form of a sink describes only the chosen type', async () => {
		await go('sink')
		const types = { postgresql: /postgres/i, mysql: /mysql/i, influxdb: /influx/i, kafka: /kafka/i, http: /HTTP/, mqtt: /mqtt/i }
		for (const type of Object.keys(types)) {
			await field('Type').selectOption(type)
			const hints = await main.locator('.hint').allTextContents()
			same(hints.length > 10, true, `${type} has hints`)
			same(hints.filter((hint) => Object.entries(types).some(([other, name]) => other !== type && name.test(hint))), [], `hints of ${type} about other types`)
		}
	})

	await step('a schema and its validation are created', async () => {
		await go('schemas')
		await button('New schema').click()
		await field('Name').fill('meter')
		await field('Definition').fill('{"requried": ["kwh"]}')
		await picture('schema form')
		await button('Create').click()
		await see('meter: the keyword "requried" is unknown, so it checks nothing')
		await button('New validation').click()
		await field('Name').fill('checked')
		await field('Topic filters').fill('checked/#/x')
		await button('Create').click()
		await errorAt('Topic filters', /not a plain topic filter/)
		await field('Topic filters').fill('checked/#')
		await button('Create').click()
		await row('checked/#').waitFor()
	})

	await step('the count of a validation links to its failures', async () => {
		await until(row('checked/#').getByRole('link'), () => call('POST', 'api/lacewing/v1/publish', { topic: 'checked/1', payload: 'no JSON' }))
		await row('checked/#').getByRole('link').click()
		await row('checked/1').filter({ hasText: /JSON/ }).first().waitFor()
	})

	await step('a sink is tested and created', async () => {
		await go('sinks')
		await link('New sink').click()
		await field('Name').fill('service')
		await field('SQL statement').waitFor()
		await picture('sink form')
		await field('Type').selectOption('http')
		await field('URL').fill('nonsense')
		await button('Create').click()
		await errorAt('URL', /./)
		await field('URL').fill(endpoint + '/sink')
		await button('Test connection').click()
		await see('The connection succeeded.')
		await button('Create').click()
		await see('No rule writes to this sink yet.')
	})

	await step('a rule is tried on a sample and on live traffic', async () => {
		await go('rules')
		await link('New rule').click()
		await button('Run').click()
		await see('"temp": 23.5', main.locator('.json'))
		await picture('rule sample')
		await write('SQL', 'SELECT 1234567890123456789 AS id FROM "sensors/#"')
		await button('Run').click()
		await see('"id": 1234567890123456789', main.locator('.json'))
		await write('SQL', 'SELECT payload.temp AS temp\nFROM FROM')
		await page.keyboard.press('Control+Enter')
		await main.locator('.faulty', { hasText: 'FROM FROM' }).waitFor()
		await write('SQL', 'SELECT payload.temp AS temp FROM "sensors/#" WHERE payload.temp > 20')
		await button('Write to sink').click()
		await button('Republish').click()
		await field('Target topic').fill('hot/${temp}')
		await button('Live traffic').click()
		await button('Start trial').click()
		await until(main.locator('.trial').getByText('"temp": 77'), () => publish('sensors/1', '{"temp": 77}'))
		await picture('rule trial')
		await button('Stop trial').click()
	})

	await step('a rule is saved, and its rows reach the sink', async () => {
		await field('Name').fill('hot')
		await field('Sink').selectOption('service')
		await button('Create').click()
		await page.getByRole('heading', { name: 'hot', exact: true }).waitFor()
		await go('sink/service')
		await until(page.getByText(/[1-9]\d* in total/), () => publish('sensors/1', '{"temp": 78}'))
		await go('rule/hot')
		await field('Enabled').uncheck()
		await button('Save').click()
		await see('Disabled')
		await go('rules')
		await row('hot').filter({ hasText: 'Disabled' }).waitFor()
	})

	await step('a form does not overwrite what somebody else has changed', async () => {
		const path = 'api/lacewing/v1/rules/shared'
		const sql = 'SELECT * FROM "shared/#"'
		same(await call('PUT', path, { sql }), 200, 'status of the creation')
		await go('rule/shared')
		await field('Enabled').uncheck()
		same(await call('PUT', path, { sql, enabled: false, description: 'theirs' }), 200, 'status of the other change')
		await see('Disabled') // the page has polled the new version, but the form still shows the old one
		await button('Save').click()
		await see('Someone else has changed or deleted this')
		await page.reload()
		await field('Enabled').check()
		// Delete must not send the version from before a save that is still under way.
		let release
		const released = new Promise((resolve) => (release = resolve))
		await page.route(`**/${path}`, async (route) => {
			if (route.request().method() === 'PUT') await released
			await route.continue()
		})
		await button('Save').click()
		same(await button('Delete').isDisabled(), true, 'Delete is disabled during the save')
		release()
		await button('Delete').click()
		await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click()
		await page.waitForURL((url) => !url.href.includes('rule/shared'))
		await page.unroute(`**/${path}`)
		same(await call('GET', path), 404, 'status of the deleted rule')
		await row('hot').waitFor()
	})
}
