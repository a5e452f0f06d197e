// A node that runs mosquitto's files. Its password file has bob and eve, and eve is also stored. Its WebSocket listener admits anonymous
// clients, and the client kitchen subscribes to # but may read only home/#.
import { same } from '../session.mjs'

export default async function ({ page, main, step, go, button, row, see, answer, logIn, inspect }) {
	await logIn('ada', 'a password')

	await step('the users of the password file are read-only', async () => {
		await go('devices')
		await see(/passwd are read-only here/)
		await row('bob').waitFor()
		same(await row('bob').getByRole('button').count(), 0, 'buttons of a user of the file')
		await inspect('the users of a password file')
	})

	await step('a hidden user is deleted', async () => {
		await button('Delete stored user', row('eve')).click()
		await answer('Delete')
		await button('Delete stored user').waitFor({ state: 'hidden' })
		await row('eve').waitFor()
	})

	await step('a WebSocket listener without a path has a usable URL', async () => {
		await go('start')
		await see(/ws:\/\/127\.0\.0\.1:\d+\/$/)
	})

	await step('the pages name the ACL file to edit', async () => {
		await go('acl')
		await see(/generated from .*rules\. To change them/)
		same(await main.getByText('translated/').count(), 0, 'names of the generated file')
		await go('settings?q=mqtt.acl_file')
		await see(/Generated from .*rules\./)
		await go('explain?topic=office/1&receiver=kitchen')
		await see('add a rule that allows it')
		await see('no rule allows the topic')
	})

	await step('the listener of the test client is explained', async () => {
		await go('mqtt')
		await button('Connect').click()
		await see(/Connected\.|0x8/)
		await go('listeners')
		await row('mqtt:ws console').getByText('Used by the page Test client').waitFor()
	})

	await step('a phone wraps keys only between their words', async () => {
		await page.setViewportSize({ width: 375, height: 800 })
		await go('settings?group=zones')
		await row('zone.external.max_awaiting_rel').waitFor()
		const broken = await main.locator('td b').evaluateAll((keys) =>
			keys.flatMap((key) => {
				const walker = document.createTreeWalker(key, NodeFilter.SHOW_TEXT)
				const words = []
				while (walker.nextNode()) {
					for (const { 0: word, index } of walker.currentNode.data.matchAll(/[a-z]+/g)) {
						const range = new Range()
						range.setStart(walker.currentNode, index)
						range.setEnd(walker.currentNode, index + word.length)
						if (range.getClientRects().length > 1 || range.getBoundingClientRect().right > key.closest('td').getBoundingClientRect().right) words.push(word)
					}
				}
				return words
			}),
		)
		same(broken, [], 'words that are broken or cut off')
		await inspect('the settings on a phone')
		await page.setViewportSize({ width: 1280, height: 900 })
	})

	await step('requiring a login leaves no outdated notice', async () => {
		await go('settings?q=allow_anonymous')
		await row('zone.port8083.allow_anonymous').getByTitle(/mosquitto\.conf:7$/).waitFor()
		await go('devices')
		await button('Require login').click()
		await answer('Require login')
		await see('Anonymous access is off.')
		same(await page.getByText('takes precedence').count(), 0, 'notices about a zone')
	})
}
