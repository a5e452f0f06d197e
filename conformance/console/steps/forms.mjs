// What forms store, their drafts, and the tests of plugins.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, address, step, go, button, link, field, row, see, errorAt, answer, write, request, logIn, logOut, inspect, picture, database, endpoint }) {
	async function api(method, path, data) {
		const response = await request(method, `api/lacewing/v1/${path}`, data)
		const text = await response.text()
		same(response.ok(), true, `${method} ${path}: ${text}`)
		return text && JSON.parse(text)
	}
	async function save({ asksFirst = false } = {}) {
		await page.evaluate(() => document.querySelector('.toast button')?.click())
		await button('Save').click()
		if (asksFirst) await answer('Save')
		await see(/^(Saved|Changed)/, main.locator('.toast'))
	}
	const overrides = async (prefix) => Object.fromEntries((await api('GET', 'overrides')).items.filter(({ key }) => key.startsWith(prefix)).map(({ key, value }) => [key, value]))
	const question = page.getByRole('dialog', { name: 'Discard your changes?' })
	const query = "SELECT pw AS password FROM accounts\nWHERE name = '%u'  -- the login name\n  AND enabled"
	await logIn('ada', 'a password')

	await step('a plugin is tested with the values of its form', async () => {
		await go('plugins/emqx_auth_pgsql')
		await field('Server').fill(database)
		await field('Username').fill('broker')
		await field('Password').fill('mistyped')
		await field('Password hash').fill('plain')
		await write('Password query', query.replace('accounts', 'private'))
		same((await field('Access rule query').innerText()).trim(), '', 'the sample that saving turns off')
		await button('Test connection').click()
		await see(/Login rejected: password authentication failed.*n1.*n2.*n3/)
		await inspect('plugin rejected')
		same(await overrides('auth.'), {}, 'settings after a test')
		await button('Save and load').click()
		await button('Load anyway', dialog).waitFor()
		await picture('plugin load anyway')
		await answer('Cancel')
		same((await (await request('PUT', 'api/lacewing/v1/plugins/emqx_auth_pgsql/loaded', { loaded: true })).json()).code, 'login_rejected', 'a direct load')
		await field('Password').fill('hunter2')
		await button('Test connection').click()
		await see('permission denied for table private')
		await write('Password query', query)
		await button('Test connection').click()
		await see('All checks passed.')
		await picture('plugin passed')
		await button('Save and load').click()
		await answer('Load')
		same((await overrides('auth.'))['auth.pgsql.auth_query'], query, 'the stored query')
	})

	await step('a running plugin is protected from a wrong password, another host and a stale form', async () => {
		await go('plugins/emqx_auth_pgsql')
		await field('Server').fill(new URL(endpoint).host)
		await button('Test connection').click()
		await errorAt('Password', 'enter this secret again')
		await field('Server').fill(database)
		await field('Password').fill('mistyped')
		await button('Save').click()
		await button('Save anyway', dialog).waitFor()
		await answer('Cancel')
		await go('plugins/emqx_auth_jwt')
		await button('Save and load').click()
		await see('accepts no token', dialog)
		await answer('Cancel')
		await field('Secret').fill('mine')
		await api('PATCH', 'overrides', { set: { 'auth.jwt.secret': 'theirs' } })
		await button('Save').click()
		await see('Someone else has changed')
	})

	await step('a form that is saved unchanged stores the same bytes', async () => {
		const sql = 'INSERT INTO accounts (name)  -- one row\r\n\tVALUES (${clientid})\nON CONFLICT DO NOTHING'
		const objects = [
			['sinks/table', 'sink/table?tab=settings', { type: 'postgresql', description: ' two  spaces', settings: { url: `postgres://broker@${database}/mqtt`, password: 'hunter2', sql, timeout: '1m30s' } }],
			['rules/lines', 'rule/lines', { sql: 'SELECT *  -- all\r\nFROM "lines/#"\n', strings_as_json: true, actions: [{ type: 'republish', topic: 'out', payload: 'a\n b', direct_dispatch: false }] }],
			['bridges/hub', 'bridge/hub?tab=settings', { settings: { address: endpoint.replace('http', 'ws'), password: 'hunter2', forwards: 'a/#, b/#', 'subscription.7.topic': 'c,d/#', 'subscription.7.qos': '0' } }],
			['streams/kept', 'stream/kept', { filters: ['e,f/#', 'g/h '], max_age: '48h', max_size: '2048MB' }, main],
			['tenants/acme', 'tenants', { max_storage: '1024MB', publish_limit: '10,0' }, row('acme')],
			['schemas/shape', 'schemas', { type: 'json', definition: '{\r\n\t"type":  "object"\r\n}\n' }, row('shape')],
			['validations/valid', 'schemas', { topics: ['i,j/#'], schema: 'shape' }, row('i,j/#')],
		]
		for (const [path, view, spec, withEditButton] of objects) {
			const [kind, name] = path.split('/')
			await (view === 'schemas' ? api('PUT', path, spec) : api('POST', kind, { name, ...spec }))
			const read = () => api('GET', path).then((stored) => [Object.keys(spec).map((key) => stored[key]), !spec.settings && stored.etag]) // encrypted settings get a new ETag each time
			const before = await read()
			await go(view)
			if (withEditButton) await button('Edit', withEditButton).click()
			await save()
			same(await read(), before, path)
		}
		await api('PATCH', 'overrides', { set: { 'mqtt.max_packet_size': '2048KB' } })
		await go('settings?q=mqtt.max_packet_size')
		await button('Edit', row('Runtime (all nodes)')).click()
		await save()
		same(await overrides('mqtt.max'), { 'mqtt.max_packet_size': '2048KB' }, 'a setting')
	})

	await step('saving one field leaves the others', async () => {
		const rule = 'web.hook.rule.message.publish.'
		await api('PATCH', 'overrides', { set: { 'web.hook.api.url': endpoint, 'web.hook.timeout': '90000ms', [rule + 'mine']: '{"topic": "a/#",  "action": "on_message_publish"}' } })
		for (const [view, label, key, value] of [['plugins/emqx_auth_pgsql', 'ACL nomatch', 'auth.pgsql.acl_nomatch', 'deny'], ['webhook?tab=settings', 'Encode payload', 'web.hook.encode_payload', 'base64']]) {
			const before = await overrides('')
			await go(view)
			await field(label).selectOption(value)
			await save()
			const { [key]: changed, ...others } = await overrides('')
			same([changed, others], [value, before], view)
		}
		await go('webhook?tab=settings')
		await field('message.publish: Topic filter').fill('')
		await field('message.publish: Topic filter').pressSequentially('alarms/#, alarms/fire\nb, ')
		await picture('web hook filters')
		await save({ asksFirst: true }) // the web hook will post more
		same(Object.values(await overrides(rule)).map((text) => JSON.parse(text).topic), ['alarms/#', 'b'], 'filters with a covered one and a trailing comma')
	})

	await step('a web hook without events posts none, starts after a stop, and is deleted', async () => {
		await go('webhook?tab=settings')
		await field('message.publish').uncheck()
		await button('Save and start').click()
		await row('Running').nth(2).waitFor()
		same(Object.values(await overrides('web.hook.rule.')), ['off'], 'the rules')
		await api('POST', 'connectors/web_hook/web_hook/actions', { action: 'stop' })
		await api('PUT', 'plugins/emqx_web_hook/loaded', { loaded: false })
		await button('Settings').click()
		await button('Save and start').click()
		await row('Running').nth(2).waitFor()
		await button('Delete').click()
		await answer('Delete')
		await see('The web hook is off.')
		same(await overrides('web.hook.'), {}, 'the settings')
	})

	await step('a bridge is deleted with its remote session only if that broker answers', async () => {
		await go('bridge/hub')
		await button('Delete').click()
		await field('End its session at the remote broker', dialog).check()
		await button('Delete', dialog).click()
		await see('could not be ended', dialog)
		await field('End its session at the remote broker', dialog).uncheck()
		await answer('Delete')
		await see('Deleted hub.')
	})

	await step('leaving a draft asks first', async () => {
		const openMenuEntry = () => link('Bans', page).click()
		for (const [view, label, leave] of [
			['sink/table?tab=settings', 'Description', () => button('Status').click()],
			['rule/lines', 'Description', () => page.goBack()],
			['bridge', 'Name', openMenuEntry],
			['device/ann', 'Rules', openMenuEntry],
			['plugins/emqx_auth_pgsql', 'Database', () => field('Node').selectOption('n2@127.0.0.1')],
		]) {
			await go(view)
			await field(label).fill('draft')
			await leave()
			await button('Keep editing', question).click()
			same([await field(label).inputValue(), await page.evaluate(() => location.hash)], ['draft', `#/${view}`], view)
		}
		same(await field('Node').inputValue(), 'n1@127.0.0.1', 'the node of the form')
		await go('schemas')
		await button('New schema').click()
		await field('Name').fill('draft')
		await page.keyboard.press('Escape')
		await picture('discard')
		await button('Keep editing', question).click()
	})

	await step('an expired login gives its reason, and keeps the draft', async () => {
		await api('DELETE', 'login')
		await see('Your login has expired or was revoked.')
		await picture('expired')
		await logIn('ada', 'a password')
		same(await field('Name').inputValue(), 'draft', 'the draft')
		await answer('Cancel')
	})

	await step('the search finds pages by subject, and a phone shows the nodes of listeners', async () => {
		await page.keyboard.press('Control+k')
		for (const [text, name] of Object.entries({ tls: 'Certificates', authentication: 'Plugins', anonymous: 'Device users', postgres: 'PostgreSQL', webhook: 'Bridges', retained: 'Topics' })) {
			await dialog.getByRole('combobox').fill(text)
			await dialog.getByRole('option', { name: new RegExp(`^${name}`) }).waitFor()
		}
		await page.keyboard.press('Escape')
		await go('listeners')
		await page.setViewportSize({ width: 390, height: 800 })
		await see('n2@127.0.0.1', row('mqtt:ssl'))
		await picture('listeners on a phone')
		await page.setViewportSize({ width: 1280, height: 900 })
	})

	await step('a new tab shares the login and the logout, and a viewer gets no link to a sink', async () => {
		await api('POST', 'admins', { username: 'vera', password: 'a password', role: 'viewer' })
		const tab = await page.context().newPage()
		await tab.goto(address + '#/bans')
		await tab.locator('.account').filter({ hasText: 'ada' }).waitFor()
		await logOut()
		await button('Log in', tab).waitFor()
		await tab.close()
		await logIn('vera', 'a password')
		await go('overview')
		await row('table').waitFor()
		same(await main.locator('a[href^="#/sink"]').count(), 0, 'links to sinks')
	})
}
