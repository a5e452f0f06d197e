// The form for MQTT listeners, with real clients on the listeners that it changes.
import { readFileSync } from 'node:fs'
import net from 'node:net'
import tls from 'node:tls'
import { same } from '../session.mjs'

const accepted = '20020000' // CONNACK
const pong = 'd000' // PINGRESP

/** Sends a packet, and resolves to the response in hexadecimal, or to "closed". */
function exchange(socket, packet) {
	return new Promise((resolve) => {
		if (socket.destroyed) return resolve('closed')
		socket.once('data', (data) => resolve(data.toString('hex')))
		socket.once('close', () => resolve('closed'))
		socket.write(packet, 'latin1')
	})
}

/** Connects an MQTT 3.1.1 client. It retries while a cluster that has just formed answers "server unavailable". */
async function connect(address, tlsOptions) {
	const [host, port] = address.split(':')
	const socket = (tlsOptions ? tls : net).connect({ host, port: Number(port), ...tlsOptions })
	socket.on('error', () => {}) // the close event follows
	const closed = new Promise((resolve) => socket.once('close', resolve))
	const response = await exchange(socket, '\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00')
	if (response === '20020003') return connect(address, tlsOptions)
	return { response, closed, ping: () => exchange(socket, '\xc0\x00') }
}

export default async function ({ page, main, dialog, step, go, button, link, field, row, see, errorAt, answer, request, call, logIn, logOut, inspect, picture, tcpAddress, tlsAddress, certificates }) {
	const n2 = 'n2@127.0.0.1'
	const rowOf = (name, node = n2) => row(name).filter({ hasText: node })
	/** Returns the runtime values of a listener on each node, such as "n2.zone=internal". */
	async function stored(id) {
		const response = await request('GET', 'api/lacewing/v1/overrides')
		if (response.headers()['x-cluster-partial']) return stored(id) // a busy node has not responded
		const { items } = await response.json()
		const prefix = `listener.${id}`
		return items.filter(({ key }) => key.startsWith(prefix)).map(({ node, key, value }) => `${node.slice(0, 2)}${key.slice(prefix.length)}=${value}`)
	}
	const onAllNodes = (text) => ['n1', 'n2', 'n3'].map((node) => node + text)
	const edit = (id) => go(`listener/${id}?node=${n2}`)
	const expand = (section) => main.locator('summary').filter({ hasText: section }).click()
	async function save(action = 'Save') {
		await button(action).click()
		await link('New listener').waitFor()
	}
	async function confirm(action, text) {
		await button(action).click()
		await see(text, dialog)
		await answer(action)
	}
	let client
	await logIn('ada', 'a password')

	await step('a listener is added to one node, and bad input changes nothing', async () => {
		await go('listeners')
		await link('New listener').click()
		await button('Create').click()
		await errorAt('Name', 'Enter a name')
		same(await main.locator('.field label:visible').allInnerTexts(), ['Protocol', 'Name', 'Apply to', 'Address', 'Zone', 'Max connections'], 'the first fields')
		await field('Name').fill('external')
		await field('Address').fill('127.0.0.1:99999')
		await button('Create').click()
		await errorAt('Name', 'already exists')
		await field('Name').fill('plant')
		await field('Apply to').selectOption(n2)
		await button('Create').click()
		await errorAt('Address', '99999')
		same(await stored('tcp'), [], 'settings after errors')
		await field('Address').fill(tcpAddress)
		await save('Create')
		await see('Running', rowOf('mqtt:tcp plant'))
		same(await stored('tcp.plant'), [`n2=${tcpAddress}`], 'settings')
		client = await connect(tcpAddress)
		same(client.response, accepted, 'a client')
	})

	await step('saving asks if it disconnects clients', async () => {
		await link('Edit', rowOf('mqtt:tcp plant')).click()
		await field('Zone').waitFor()
		await page.reload()
		await field('Max connections').fill('50')
		same(await field('Apply to').locator('option').allInnerTexts(), [`Only ${n2}`], 'the scopes of a listener that one node has')
		await save()
		// The reset must unset the key even if the node is too busy to report its runtime values at first.
		const partial = [{ json: { items: [] }, headers: { 'X-Cluster-Partial': n2 } }]
		await page.route('**/overrides', (route) => (partial.length ? route.fulfill(partial.pop()) : route.continue()))
		await edit('tcp.plant')
		await button('Reset to default').click()
		same(await field('Zone').locator('option').allInnerTexts(), ['external', 'internal'], 'the zones')
		await field('Zone').selectOption('internal')
		await button('Save').click()
		await see('This disconnects 1 client.', dialog)
		await inspect('listener question')
		await answer('Cancel')
		same(await client.ping(), pong, 'the client after Cancel')
		same(await stored('tcp.plant'), [`n2=${tcpAddress}`, 'n2.max_connections=50'], 'settings after Cancel')
		await button('Save').click()
		await answer('Save and disconnect')
		await see('disconnected 1 client.')
		await client.closed
		same(await stored('tcp.plant'), [`n2=${tcpAddress}`, 'n2.zone=internal'], 'settings')
	})

	await step('saving warns that a new mountpoint drops queued messages, even if no client is connected', async () => {
		await edit('tcp.plant')
		await expand('Advanced')
		await field('Topic prefix').fill('plant/')
		await button('Save').click()
		await see(`On ${n2}: this change moves the topics of listener.tcp.plant`, dialog)
		await picture('listener warning')
		await answer('Cancel')
		same(await stored('tcp.plant'), [`n2=${tcpAddress}`, 'n2.zone=internal'], 'settings after Cancel')
		await field('Topic prefix').fill('')
	})

	await step('a rule for source addresses is added and removed', async () => {
		await edit('tcp.plant')
		await button('Allow or deny source addresses').click()
		await field('Access 1').fill('deny all')
		await save()
		same((await connect(tcpAddress)).response, 'closed', 'a denied client')
		await edit('tcp.plant')
		await button('Remove', main.locator('.field')).click()
		await save()
		client = await connect(tcpAddress)
		same(client.response, accepted, 'a client')
	})

	await step('a TLS listener needs a free port and a certificate, and opens with all its settings', async () => {
		await go('listener')
		await field('Protocol').selectOption('ssl')
		await field('Name').fill('devices')
		await field('Apply to').selectOption('n3@127.0.0.1')
		await field('Address').fill(tcpAddress)
		await button('Create').click()
		await see(`${tcpAddress} is in use`, main.getByRole('alert'))
		await picture('listener busy port')
		await field('Address').fill(tlsAddress)
		await field('Certificate file').fill(`${certificates}/missing.pem`)
		await field('Private key file').fill(`${certificates}/key.pem`)
		await button('Create').click()
		await see('missing.pem', main.getByRole('alert'))
		await inspect('listener bad certificate')
		same(await stored('ssl'), [], 'settings after errors')
		await field('Certificate file').fill(`${certificates}/cert.pem`)
		await expand('TLS')
		await field('Session tickets', page.locator('details').filter({ has: page.locator('summary', { hasText: 'TLS' }) })).waitFor()
		await field('CA certificate file').fill(`${certificates}/ca.pem`)
		await field('Certificate check').selectOption('verify_peer')
		await field('Require a client certificate').check()
		await save('Create')
		const [ca, cert, key] = ['ca.pem', 'cert.pem', 'key.pem'].map((name) => readFileSync(`${certificates}/${name}`))
		same((await connect(tlsAddress, { ca })).response, 'closed', 'a client without a certificate')
		same((await connect(tlsAddress, { ca, cert, key })).response, accepted, 'a client with a certificate')
		same(await client.ping(), pong, 'the client of another listener')
	})

	await step('a listener is turned off, turned on and removed', async () => {
		await edit('tcp.plant')
		await confirm('Turn off', 'This disconnects 1 client.')
		await client.closed
		await see('Off', rowOf('mqtt:tcp plant'))
		await picture('listener list')
		same((await connect(tcpAddress)).response, 'closed', 'a client while the listener is off')
		await link('Edit', rowOf('mqtt:tcp plant')).click()
		await button('Turn on').click()
		await answer('Turn on', { Address: tcpAddress })
		same(await stored('tcp.plant'), [`n2=${tcpAddress}`, 'n2.zone=internal'], 'settings')
		client = await connect(tcpAddress)
		await edit('tcp.plant')
		await confirm('Remove', 'This disconnects 1 client.')
		await client.closed
		same(await stored('tcp.plant'), [], 'settings after Remove')
		await edit('tcp.plant')
		await see('has no such listener')
	})

	await step('a configured listener is changed on all nodes, and reset', async () => {
		await go('settings?q=listener.ssl.external.max_connections')
		await link('Edit').click()
		await field('Max connections').fill('70')
		await save()
		await edit('ssl.external')
		await confirm('Turn off', 'No connected client is affected.')
		await link('Edit', rowOf('mqtt:ssl external')).click()
		await button('Turn on').click()
		await see('on all nodes', dialog)
		await button('Turn on', dialog).click()
		await see('presents a self-signed certificate', dialog)
		await answer('Turn on')
		same(await stored('ssl.external'), onAllNodes('.max_connections=70'), 'settings')
		await edit('ssl.external')
		await field('Max connections').fill('80')
		same(await call('PATCH', 'api/lacewing/v1/overrides', { node: 'n3@127.0.0.1', set: { 'listener.ssl.external.max_connections': '90' } }), 200, 'status of a concurrent change')
		await button('Save').click()
		await see('Someone else has changed')
		await edit('ssl.external')
		await see('different settings on n3@127.0.0.1.')
		await page.setViewportSize({ width: 360, height: 760 })
		await inspect('listener on a phone', ['button-name'])
		await page.setViewportSize({ width: 1280, height: 900 })
		await confirm('Reset', 'runtime values are removed')
		same(await stored('ssl.external'), [], 'settings after Reset')
	})

	await step('the list has each listener once, and stops it on one node', async () => {
		await go('listeners')
		await see(onAllNodes('@127.0.0.1').join(', '), row('mqtt:tcp external'))
		same(await row('mqtt:tcp external').count(), 1, 'rows')
		await button('Stop', row('mqtt:tcp external')).click()
		await field('Node', dialog).selectOption(n2)
		await answer('Stop')
		await see('n1@127.0.0.1, n3@127.0.0.1', row('mqtt:tcp external'))
		await button('Start', row('mqtt:tcp external')).click()
		await see(onAllNodes('@127.0.0.1').join(', '), row('mqtt:tcp external'))
	})

	await step('the checklist leads to the form of a listener, and an item can be skipped', async () => {
		await go('start')
		const item = page.locator('.checklist > li').filter({ hasText: 'Certificates are valid' })
		await button('Skip', item).click()
		await page.reload()
		await button('Include', item).click()
		await link('Edit mqtt:ssl external', item).click()
		await field('Certificate file').and(page.locator(':focus')).waitFor()
	})

	await step('a form shows the warnings of its change', async () => {
		await go('settings?q=zone.external.session_user_mismatch')
		await button(/^Edit/).click()
		await dialog.locator('select').first().selectOption('reject')
		await answer('Save')
		await see('whose session has no username', page.locator('.toast.warnings'))
		await page.setViewportSize({ width: 390, height: 760 })
		await page.evaluate(() => scrollTo(0, 0))
		const [warning, title] = await Promise.all([page.locator('.toast.warnings').boundingBox(), main.locator('h1').boundingBox()])
		same(warning.y >= 48 && warning.y + warning.height <= title.y, true, 'whether the warning is between the header and the title')
		await page.setViewportSize({ width: 1280, height: 900 })
		await button('Close', page.locator('.toast.warnings')).click()
	})

	await step('an operator is not offered the form', async () => {
		await call('POST', 'api/lacewing/v1/admins', { username: 'otto', password: 'a password', role: 'operator' })
		await logOut()
		await logIn('otto', 'a password')
		await go('listeners')
		await see('Off', rowOf('mqtt:wss external'))
		same(await link(/Edit|New listener/).count(), 0, 'links to the form')
		await page.evaluate(() => (location.hash = '#/listener/tcp.external'))
		await see('Your role does not include this page.')
	})
}
