// Admin users and API keys, and the console as each role. The session fails a step in which any call is denied.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, field, row, see, errorAt, submit, answer, download, logIn, logOut, call, inspect }) {
	const password = 'secret of the test'
	const menu = () => page.locator('#menu li a').evaluateAll((links) => links.map((a) => a.hash.slice(2)))
	const choose = (role) => dialog.getByRole('radio', { name: new RegExp(`^${role}`) }).check()
	async function visitAll(more, check) {
		for (const view of [...(await menu()), ...more]) {
			await go(view)
			await main.locator('.card').first().waitFor()
			await main.getByText('Loading …').first().waitFor({ state: 'detached' })
			await check(view)
		}
	}
	const offered = (names) => main.getByRole('button', { name: names }).allInnerTexts()
	const forAdmins = /^(Add (user|API key|device user|entry)|Import|Export|Edit|Reset$|Apply|Save|Load|Unload|Change role|Show secret|Require login|Purge|Roll back|New stream|Record history)/

	await step('admin users are added with roles, changed and deleted', async () => {
		await go('admins')
		for (const [name, role] of [['vera', 'Viewer'], ['paul', 'Publisher'], ['otto', 'Viewer'], ['<b>eve</b>', 'Admin']]) {
			await button('Add user').click()
			await choose(role)
			await answer('Add', { Username: name, Password: name === 'otto' ? 'just for now' : password })
		}
		await button('Add user').click()
		await submit('Add', { Username: 'vera' })
		await errorAt('Password', 'Enter a value.')
		await submit('Add', { Password: password })
		await errorAt('Username', 'exist')
		await inspect('user dialog')
		await answer('Cancel')
		await button('Change role', row('otto')).click()
		await choose('Operator')
		await answer('Save')
		await button('Change password', row('otto')).click()
		await answer('Set password', { 'New password': password })
		await button('Delete', row('<b>eve</b>')).click()
		await answer('Delete')
		await row('<b>eve</b>').waitFor({ state: 'detached' })
	})

	await step('an API key is added, changed and deleted', async () => {
		await go('keys')
		await button('Add API key').click()
		await field('Key ID').fill('grafana')
		await field('Expires').pressSequentially('0631') // without a year
		await submit('Add')
		await errorAt('Expires', /incomplete/)
		await submit('Add', { 'Key ID': 'grafana', Expires: '2099-01-01' })
		await see(/API listener, on port \d+/, dialog)
		const secret = await dialog.locator('code').textContent()
		await answer('Close')
		same(await page.getByText(secret).count(), 0, 'secrets on the page')
		await main.getByRole('columnheader', { name: 'Expires' }).waitFor() // at 1,280 pixels
		await button('Show secret').click()
		await see(secret, dialog)
		await answer('Close')
		await button('Change roles').click()
		for (const name of ['Viewer', 'Publisher', 'Back end']) await dialog.getByRole('checkbox', { name }).click()
		await submit('Save')
		await errorAt('Topics', /topic/)
		await inspect('key dialog')
		await call('PATCH', 'api/lacewing/v1/api_keys/grafana', { roles: ['publisher'], topics: ['only/#'] })
		await submit('Save', { Topics: 'cp/#, presence/#' })
		await see(/Someone else.*only\/#/, dialog)
		await answer('Save anyway')
		await row('Back end').filter({ hasText: 'cp/#, presence/#' }).waitFor()
		await button('Disable', row('Publisher')).click()
		await answer('Disable')
		await button('Enable').click()
		await button('Delete', row('Enabled')).click()
		await answer('Delete')
		await see('No API keys yet.')
	})

	await step('a viewer can read every page in the menu, and is offered no change', async () => {
		await logOut()
		await logIn('vera', password)
		await visitAll(['client/reader', 'topics/plant%2F7%2Fspeed', 'topics/news?tab=history', 'stream/boiler', 'plugins/emqx_auth_pgsql', 'webhook?tab=settings', 'start'], async (view) => {
			same([...(await offered(forAdmins)), ...(await offered(/^(Kick|Ban|Add ban|Lift ban|End session|Drain|Stop|Delete|Dry run|Publish|Start trace|Reload)/))], [], `buttons on ${view}`)
		})
		await go('audit')
		await see('Your role does not include this page.')
		same(await call('GET', 'api/lacewing/v1/messages?filter=%23'), 403, 'status of a direct call')
		await page.locator('.account').click()
		await button('Change password', page).click()
		await submit('Set password', { 'Current password': 'wrong', 'New password': 'another one' })
		await errorAt('Current password', 'incorrect')
		await answer('Set password', { 'Current password': password })
	})

	await step('a publisher can only publish', async () => {
		await logOut()
		await page.evaluate(() => (location.hash = ''))
		await logIn('paul', password)
		same(await menu(), ['mqtt'], 'menu')
		await button('Publish').click()
		await see('Published.')
	})

	await step('an operator is offered no change of configuration', async () => {
		await logOut()
		await logIn('otto', password)
		await visitAll(['client/reader', 'topics/plant%2F7%2Fspeed', 'topics/news?tab=history', 'webhook?tab=dead_letters', 'start'], async (view) => same(await offered(forAdmins), [], `buttons on ${view}`))
		await go('stream/boiler')
		await see('Recorded messages')
		same([await offered(forAdmins), await offered('Delete')], [['Export'], []], 'buttons on a stream, whose messages an operator may export')
	})

	await step('an operator kicks, bans and dry-runs', async () => {
		await go('client/meter-3')
		await button('Kick').click()
		await answer('Kick')
		await go('bans')
		await button('Add ban').click()
		await field('Type', dialog).selectOption({ label: 'IP address' })
		await submit('Ban', { Value: 'nonsense' })
		await errorAt('Value', /address/)
		await answer('Ban', { Value: '192.0.2.9' })
		await button('Lift ban', row('192.0.2.9')).click()
		await answer('Lift ban')
		await row('192.0.2.9').waitFor({ state: 'detached' })
		await go('acl')
		await button('Dry run').click()
		await see('No client would lose access.')
	})

	await step('an operator stops a listener and drains a node', async () => {
		await go('listeners?node=n2@127.0.0.1')
		await button('Stop', row('mqtt:ssl')).click()
		await answer('Stop')
		await button('Start', row('Stopped')).click()
		await button('Stop', row('mqtt:ssl')).waitFor()
		await go('nodes')
		await button('Drain', row('n3@127.0.0.1')).click()
		await answer('Drain')
		await button('Resume').click()
		await answer('Resume')
		await button('Drain', row('n3@127.0.0.1')).waitFor()
	})

	await step('events are found by their time', async () => {
		await go('events')
		await row('Connected').first().waitFor()
		await page.getByLabel('Before').fill('2020-01-01T00:00')
		await page.getByText('No matching events are recorded before').waitFor()
	})

	await step('logging out revokes the token', async () => {
		const token = await page.evaluate(() => sessionStorage.getItem('lacewing.token'))
		await logOut()
		await page.evaluate((token) => sessionStorage.setItem('lacewing.token', token), token)
		same(await call('GET', 'api/lacewing/v1/login'), 401, 'status of the old token')
		await logIn('admin', 'a better one')
	})

	await step('the audit log shows who did what', async () => {
		await go('audit')
		await field('Exact user or key ID').fill('otto')
		await row('Drain node').filter({ hasText: 'n3@127.0.0.1' }).waitFor()
		await row('admin').first().waitFor({ state: 'detached' })
		const lines = (await download(() => button('Export').click())).toString().trim().split('\n')
		same([...new Set(lines.map((line) => JSON.parse(line).actor))], ['otto'], 'users in the export')
		await go('audit?target=max_packet_size')
		await button('Details').first().click()
		await see('Before', dialog)
		await inspect('audit entry')
		await answer('Close')
		await go('audit?target=auth_http')
		await row('Change plugin settings').filter({ hasText: 'Succeeded' }).getByRole('button').click()
		await see('"auth.http.acl_fail_open": "true"', dialog)
		same(await page.getByText('hidden value').count(), 0, 'secrets in the audit log')
		await answer('Close')
		await go('audit?target=hall')
		await row('Watch messages').first().waitFor()
		same(await main.getByText('cursor').count(), 0, 'entries for single polls')
		await go('audit?result=denied')
		await row('vera').filter({ hasText: 'Watch messages' }).waitFor()
	})
}
