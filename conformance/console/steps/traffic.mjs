// Clients, topics and messages.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, link, field, row, region, see, answer, call, publish, until, picture }) {
	await step('clients are searched, filtered and sorted by the server', async () => {
		await go('clients')
		await row('valve').getByRole('cell', { name: 'CoAP', exact: true }).waitFor() // the last client to connect
		await main.getByRole('searchbox').fill('eter-') // anywhere in the name
		await see('4 clients')
		await button('Offline').click()
		await see('1 client')
		await page.reload() // the address holds the search
		await row('meter-away').waitFor()
		same(await main.locator('tbody tr').count(), 1, 'rows')
		await go('clients')
		await button('Client ID').click()
		await main.locator('tbody tr').first().filter({ hasText: '<img' }).waitFor()
	})

	await step('text from clients stays text', async () => {
		await row('<img src=x onerror=alert(1)>').filter({ hasText: 'U+202E' }).getByRole('link').click()
		await page.getByRole('heading', { name: '<img src=x onerror=alert(1)>' }).waitFor()
		same(await page.locator('img').count(), 0, 'images')
	})

	await step('the global search finds a client and a topic by keyboard', async () => {
		for (const [key, typed, result, heading] of [['/', 'eade', 'reader', 'reader'], ['Control+k', 'plant/7/sp', 'plant/7/speed', 'plant/7/speed']]) {
			await page.keyboard.press(key)
			await page.keyboard.type(typed)
			await dialog.getByRole('option', { selected: true }).filter({ hasText: result }).waitFor()
			await picture('search')
			await page.keyboard.press('Enter')
			await page.getByRole('heading', { name: heading, exact: true }).waitFor()
		}
	})

	await step('a client shows its queue, subscriptions, will and events', async () => {
		await go('client/reader')
		await see('plant/7/speed', region('Queued'))
		await see('plant/#', region('Subscriptions'))
		await see('state/reader')
		await region('Events').getByRole('row').filter({ hasText: 'Message dropped' }).filter({ hasText: 'and 20 more' }).waitFor() // one row for all topics
	})

	await step('a client is traced, unsubscribed and kicked', async () => {
		await go('client/meter-1')
		await button('Start trace').click()
		await see('PINGREQ', region('Packet trace'))
		await button('Stop trace').click()
		await button('Unsubscribe').click()
		await answer('Unsubscribe')
		await see('This client has no subscriptions.')
		await button('Kick').click()
		await page.keyboard.press('Escape')
		await button('Kick').and(page.locator(':focus')).click() // the focus has returned
		await answer('Kick')
		await see('Kicked', region('Events'))
	})

	await step('a client is banned, and a session is ended', async () => {
		await go('client/meter-2')
		await button('Ban').click()
		await field('Duration', dialog).selectOption('3600')
		await answer('Ban')
		await see('Applied to 1 client.')
		await go('client/meter-away')
		await button('End session').click()
		await answer('End session')
		await see('has no session')
	})

	await step('all matching clients, or the selected ones, are kicked', async () => {
		await go('clients?q=many-')
		await button('Kick').click()
		await see('Kick 3 clients?')
		await answer('Kick')
		await see('Applied to 3 clients.')
		await go('clients?q=chosen-')
		for (const name of ['chosen-1', 'chosen-3']) await page.getByRole('checkbox', { name }).check()
		await button('Kick').click()
		await answer('Kick')
		await see('Applied to 2 clients.')
	})

	await step('a username is banned, and its rejected logins share a row', async () => {
		await go('events?username=intruder')
		await button('Ban').click()
		await answer('Ban')
		await row('Login rejected').filter({ hasText: /and \d+ more/ }).waitFor()
		await field('Event').selectOption('dropped')
		await see('No events of this kind')
	})

	await step('queues and subscriptions are listed', async () => {
		await go('queues')
		await row('reader').waitFor()
		await row('workers').filter({ hasText: 'jobs/#' }).waitFor()
		await go('subscriptions')
		await main.getByRole('searchbox').fill('$share/workers')
		await see('3 subscriptions')
		await button('Matching topic').click()
		await main.getByRole('searchbox').fill('plant/7/speed')
		await row('reader').filter({ hasText: 'plant/#' }).waitFor()
	})

	await step('the largest space holders are listed, and delayed messages are deleted', async () => {
		for (const topic of ['later/1', 'later/2', 'other']) await publish(`$delayed/3600/${topic}`, `for ${topic}`)
		await go('usage?resource=memory')
		await row('reader').first().waitFor()
		await button('Show payloads').click()
		await row('for other').waitFor()
		await main.getByRole('searchbox', { name: 'Topic filter' }).fill('later/#')
		await see('2 of 2')
		await button('Delete matching').click()
		await dialog.getByText('Delete 2 delayed messages?').waitFor()
		await answer('Delete', {})
		await see('No delayed messages match')
	})

	await step('the test client subscribes and publishes', async () => {
		await go('mqtt')
		for (const label of ['MQTT 3.1.1', 'MQTT 5']) {
			await field('Protocol').selectOption({ label })
			await button('Connect').click()
			await field('Topic filter').fill('try/#')
			await button('Subscribe').click()
			await see('Subscribed to try/#.')
			await field('Topic').fill('try/page')
			await field('Payload').fill('{"kept": "<b>text</b>", "id": 12345678901234567890}')
			await field('QoS').last().selectOption('1')
			await field('Retain').check()
			await button('Publish').click()
			await see('Published and acknowledged.')
			await row('received').filter({ hasText: 'try/page' }).first().waitFor()
			await picture('test client')
			await button('Disconnect').click()
			await button('Clear').click()
		}
	})

	await step('the topic tree does not list wildcards as topics', async () => {
		await go('topics/plant')
		await link('7').waitFor()
		same(await link('#').count(), 0, 'links to the level #')
		await main.locator('[href$="q=plant%2F"].wildcards').click()
		await row('reader').filter({ hasText: 'plant/#' }).waitFor()
	})

	await step('a retained message is shown, deleted and restored', async () => {
		await go('topics')
		await button('Expand try').click()
		await link('page').click()
		await see('"id": 12345678901234567890') // formatted, and not rounded
		await button('Hex').click()
		await see('7b 22 6b 65 70 74')
		await button('Delete').click()
		await see('This cannot be undone.', dialog)
		await answer('Delete')
		await see('This topic has no retained message.')
		await call('POST', 'api/lacewing/v1/publish', { topic: 'try/page', payload: 'again', qos: 1, retain: true })
		await link('try').click()
		await button('Delete all in this subtree').click()
		await see('Delete 1 retained message in try and its subtopics?')
		await answer('Delete')
	})

	await step('live messages from all nodes are shown and plotted', async () => {
		await field('Topic or filter').fill('hall/+')
		await button('Open').click()
		await until(page.getByRole('img', { name: /^air\.temp: hall\/0 20\.5, hall\/1 21\.5, hall\/2 22\.5/ }), async () => {
			for (const i of [0, 1, 2]) await publish(`hall/${i}`, `{"air": {"temp": 2${i}.5}, "rpm": 7}`)
		})
		await field('Field to plot').selectOption('rpm')
		await page.getByRole('img', { name: /^rpm: hall\/0 7/ }).waitFor()
		await go('topics/a%2F%23%2Fb')
		await see('Invalid topic filter')
	})

	await step('explain follows a message', async () => {
		await go('client/reader')
		await link('Explain a missing message').click()
		await field('Topic').fill('news/today')
		await button('Explain').click()
		await see('The message would not be delivered.')
		await go('why?topic=jobs/1&publisher=plant') // the view's former address
		await see('The message would reach 1 client.')
	})
}
