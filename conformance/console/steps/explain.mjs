// The page Explain and the events of connectors. The node has the admin ada, the viewer vic, the listener second, and the bridge hub for up/#, which
// cannot connect. The users ann, bob and eve have logged in and left, and eve has then sent a wrong password, as has the client "unlisted".
import { same } from '../session.mjs'

export default async function ({ page, main, step, go, button, field, row, see, until, inspect, logIn, logOut, request }, endpoint) {
	async function api(method, path, data) {
		const response = await request(method, `api/lacewing/v1/${path}`, data)
		same(response.ok(), true, `${method} ${path} succeeds (${await response.text()})`)
	}
	async function explain(fields, ...texts) {
		await go('explain')
		for (const [label, value] of Object.entries(fields)) await field(label).fill(value)
		await button('Explain').click()
		for (const text of texts) await see(text, main)
		same(await main.getByText('would be delivered').count(), 0, 'promises of a delivery')
	}
	const lacks = async (text) => same(await main.getByText(text).count(), 0, `occurrences of ${text}`)
	await logIn('ada', 'a password')

	await step('a username alone and the size are checked', async () => {
		await api('PUT', 'acl', { text: '{deny, {user, "ann"}, publish, ["secret"]}. {allow, all}.' })
		await explain({ Topic: 'secret', Subscriber: 'reader', 'Publisher’s username': 'ann' }, 'would not be delivered', 'may not publish to secret')
		await explain({ Topic: 'news', Subscriber: 'reader', 'Publisher’s username': 'ann' }, 'might be delivered', /Not checked: the publisher's password/)
		await explain({ Topic: 'news', Subscriber: 'reader' }, 'would pass every checked step', /Not checked: the publisher's login/)
		await explain({ Topic: 'news', Subscriber: 'reader', 'Payload size in bytes': '50000000' }, 'no client may publish a payload of 50000000 bytes')
	})

	await step('a publisher that cannot log in stops at its login', async () => {
		await api('DELETE', 'device_users?name=ann')
		await explain({ Topic: 'news', Publisher: 'ann' }, 'would not reach any client', 'no user has the username "ann"')
		await explain({ Topic: 'news', Publisher: 'eve' }, 'would not reach any client', /latest login was rejected.*wrong password/)
		await explain({ Topic: 'news', Publisher: 'unlisted' }, /latest login was rejected.*wrong password/)
		await lacks(/no username|no rule allows/)
		await api('POST', `nodes/${encodeURIComponent('emqx@127.0.0.1')}/listeners/${encodeURIComponent('mqtt:tcp second')}/stop`)
		await explain({ Topic: 'news', Publisher: 'bob' }, 'would not reach any client', 'mqtt:tcp second, is stopped')
	})

	await step('a payload runs the rules', async () => {
		await api('PUT', 'sinks/db', { type: 'http', settings: { url: endpoint } })
		await api('PUT', 'rules/hot', { sql: 'SELECT payload.temp AS temp, payload.note AS note FROM "sensors/#" WHERE temp > 20', actions: [{ type: 'sink', sink: 'db' }] })
		await explain({ Topic: 'sensors/1', Publisher: 'reader' }, 'might be delivered', 'Not checked: the payload')
		await explain({ Topic: 'sensors/1', Publisher: 'reader', Payload: '{"temp": 15}' }, 'would not reach any client or connector', 'Condition not met: temp > 20')
		await explain({ Topic: 'sensors/1', Publisher: 'reader', Payload: '{"temp": 25, "note": "<b>x</b>"}' }, 'would pass every checked step', '{"temp":25,"note":"<b>x</b>"}')
		await row('db').filter({ hasText: 'Running' }).waitFor()
		same(page.url().includes('temp'), false, 'the payload is in the URL')
		await inspect('Explain with a row')
	})

	await step('a failing bridge is named, and its expired messages are events', async () => {
		await api('POST', 'publish', { topic: 'up/kept', qos: 1 })
		await api('POST', 'publish', { topic: 'up/old', qos: 1, properties: { message_expiry_interval: 1 } })
		await until(row('bridge/hub').filter({ hasText: 'the message expired' }), () => go('events?topic=up/%23'))
		await main.getByRole('link', { name: 'bridge/hub' }).click()
		await see('Only the events of bridge/hub are shown.')
		await explain({ Topic: 'up/1', Publisher: 'reader' }, 'would be queued or delayed', /the oldest queued .* ago; it has dropped 1 message/)
		await row('hub').filter({ hasText: 'Failing' }).filter({ hasText: 'Later' }).waitFor()
		await page.setViewportSize({ width: 375, height: 800 })
		await inspect('Explain on a phone')
		await page.setViewportSize({ width: 1280, height: 900 })
	})

	await step('a viewer sees the outcome, but no row or condition', async () => {
		await logOut()
		await logIn('vic', 'a password')
		await explain({ Topic: 'sensors/1', Payload: '{"temp": 15}' }, 'rule hot yields no row')
		await lacks('temp > 20')
		await explain({ Topic: 'sensors/1', Payload: '{"temp": 25, "note": 1}' }, 'rule hot yields 1 row')
		await lacks('Row:')
	})
}
