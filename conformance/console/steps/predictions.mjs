// What the pages claim about names, logins and messages. The node has a WebSocket listener at /ws, the listener open, which checks no
// logins, and the settings of an HTTP backend. secure is the URL of an HTTPS server, and ca the file with its certificate.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, field, row, see, submit, answer, publish, until, inspect, logIn, request }, secure, ca) {
	async function api(method, path, data) {
		const response = await request(method, `api/lacewing/v1/${path}`, data)
		same(response.ok(), true, `${method} ${path} succeeds (${await response.text()})`)
	}
	async function testAccess(fields, ...texts) {
		await go('acl?tab=test')
		await field('Client ID').fill('c1')
		for (const [label, value] of Object.entries(fields)) await (label === 'Listener' ? field(label).selectOption(value) : field(label).fill(value))
		await button('Test access').last().click()
		for (const text of texts) await see(text)
	}
	async function connect(fields) {
		await go('mqtt')
		for (const [label, value] of Object.entries(fields)) await field(label).fill(value)
		await button('Connect').click()
		await see('Connected.')
	}
	await logIn('ada', 'a password')

	await step('the first steps show the path of a WebSocket listener', async () => {
		await go('start')
		await see(/ws:\/\/127\.0\.0\.1:\d+\/ws$/)
	})

	await step('the test client does not call a rejected message published', async () => {
		await api('PATCH', 'overrides', { set: { 'mqtt.max_topic_levels': '3', 'mqtt.retain_available': 'false' } })
		await connect({ 'Client ID': 'user:7' })
		await field('Topic').fill('home/#')
		await button('Publish').click()
		await see('without the wildcards')
		await field('Topic').fill('home/1')
		await button('Publish').click()
		await see('Published.')

		await page.keyboard.press('Control+k')
		await page.keyboard.type('user:7')
		await dialog.getByRole('option').filter({ hasText: /^\s*user:7\s*Client/ }).waitFor()
		await page.keyboard.press('Escape')

		await field('Topic').fill('a/b/c/d')
		await button('Publish').click()
		await see("exceeds the zone's limit")
		await field('Topic').fill('home/1')
		await field('Retain').check()
		await button('Publish').click()
		await main.getByRole('alert').filter({ hasText: '0x9a' }).waitFor()
	})

	await step('the live view ends with the newest message of a burst', async () => {
		await Promise.all([page.waitForResponse(/\/messages\?/), go('topics/burst')])
		await api('POST', 'publish/batch', { messages: Array.from({ length: 200 }, (_, i) => ({ topic: 'burst', payload: `number ${i + 1}` })) })
		await see('number 200')
	})

	await step('a sink with TLS fails without its CA, and delivers with it', async () => {
		await api('PUT', 'sinks/secure', { type: 'http', settings: { url: secure } })
		await api('PUT', 'rules/secure', { sql: 'SELECT topic FROM "secure/#"', actions: [{ type: 'sink', sink: 'secure' }] })
		await publish('secure/1', 'x')
		await go('sink/secure')
		await see(/certificate/)
		await api('PUT', 'sinks/secure', { type: 'http', settings: { url: secure, 'ssl.cacertfile': ca } })
		await go('rules')
		await row('secure/#').getByText('Enabled', { exact: true }).waitFor()
		await go('sinks')
		await row('secure').filter({ hasText: 'Running' }).waitFor()
	})

	await step('the dialogs question a name that misses its tenant, and a password with a space', async () => {
		await api('PUT', 'tenants/corp', { scope: 'node' })
		for (const name of ['corp:pump', 'bob', 'root']) await api('POST', 'device_users', { name, password: 'secret' })
		await api('PUT', 'device_users/superuser', { name: 'root', superuser: true })
		await api('PUT', 'plugins/emqx_auth_username/loaded', { loaded: true })
		await go('devices')
		await button('Add device user').click()
		await submit('Add', { Username: 'crop:valve', Password: 'secret ' })
		await see('There is no tenant crop', dialog)
		await see('ends with a space', dialog)
		await answer('Cancel')
		await button('Delete', row('bob')).click()
		await see('Retained messages', dialog)
		await answer('Cancel')
		await go('audit')
		await row('Dry run: delete device users').waitFor()

		await go('bans')
		await button('Add ban').click()
		await field('Type', dialog).selectOption('username')
		await submit('Ban', { Value: 'pump' })
		await see('enter corp:pump', dialog)
		await answer('Ban', { Value: 'corp:pump' })
		await go('device/corp:pump')
		await see('Banned', main)
	})

	await step('Test access knows superusers, missing users and listeners', async () => {
		await api('PUT', 'acl/all_clients', { rules: [{ permission: 'deny', action: 'all', topic: 'secret' }] })
		await testAccess({ Username: 'root', Topic: 'secret' }, 'Publish: allowed')
		await testAccess({ Username: 'nobody', Topic: 'public' }, 'Log in: denied', 'no user has the username "nobody"')
		same(await main.getByText('Publish: allowed').count(), 0, 'verdicts about the topic of a missing user')
		await testAccess({ Listener: 'mqtt:tcp open' }, 'Log in: allowed')
		await page.setViewportSize({ width: 375, height: 800 })
		await testAccess({ Username: 'bob', Topic: 'secret' }, 'Log in: depends on', 'Publish: denied', /deny all secret/)
		for (const view of ['rules', 'sinks', 'keys']) await go(view).then(() => inspect(`${view} on a phone`))
		await page.setViewportSize({ width: 1280, height: 900 })
	})

	await step('Explain knows the login of a publisher that has left', async () => {
		await connect({ 'Client ID': 'gone', Username: 'bob', Password: 'secret' })
		await button('Disconnect').click()
		await until(main.getByText('as it last did'), () => go('explain?publisher=gone&topic=secret'))
		await see('would not reach any client')
	})

	await step('Test access asks an external backend', async () => {
		await api('PUT', 'plugins/emqx_auth_http/loaded', { loaded: true })
		await testAccess({ Username: 'meter', Password: 'wrong' }, 'Log in: denied')
		await testAccess({ Username: 'meter', Password: 'right', Topic: 'meters/7' }, 'Log in: allowed', 'Publish: allowed', 'auth_http')
		await testAccess({ Username: 'meter', Topic: 'meters/8' }, 'Publish: denied', 'assumed to accept the username')
	})

	await step('a node that does not respond is not called running', async () => {
		await go('overview')
		await see('Running', main)
		await page.route(/\/api\//, (route) => route.abort())
		await see('Unknown', main)
		await main.getByText('Running', { exact: true }).first().waitFor({ state: 'detached' })
	})
}
