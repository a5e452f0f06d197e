// A cluster that nobody has used. After the last step, the Go test connects its clients.
import { same } from '../session.mjs'

export default async function ({ page, step, go, button, link, field, see, errorAt, answer, publish, until, inspect, picture }) {
	await step('a wrong password is reported', async () => {
		await page.locator('input:focus').waitFor()
		await inspect('login')
		await page.keyboard.type('admin')
		await page.keyboard.press('Tab')
		await page.keyboard.type('wrong')
		await page.keyboard.press('Enter')
		await page.getByRole('alert').filter({ hasText: 'Incorrect username or password.' }).waitFor()
	})

	await step('the default password leads to choosing another', async () => {
		await field('Password').fill('public')
		await page.keyboard.press('Enter')
		await field('New password').fill('public')
		await errorAt('New password', 'must be different')
		await button('Not now').click()
	})

	await step('the first run shows commands, open items and the first message', async () => {
		await see(/mosquitto_pub -h 127\.0\.0\.1 -p \d+/)
		for (const item of ['has the default password', 'A client without credentials is admitted', 'Any user may publish to the topics that no rule matches']) await see(item)
		same(await page.getByText('Anyone can connect').count(), 0, 'claims that a new node is open')
		same(await page.getByText('emqxcl').count(), 0, 'mentions of the default cluster name')
		await inspect('first run')
		await until(page.getByText('A message arrived'), () => publish('hello/world', 'first!'))
		await see('first!')
	})

	await step('the checklist changes the password and leads to the other fixes', async () => {
		await button('Change password').click()
		await answer('Set password', { 'Current password': 'public', 'New password': 'a better one' })
		await page.locator('.checklist > li').filter({ hasText: /default admin password.*Passed/ }).waitFor()
		await link('Write rules').click()
		await page.getByRole('heading', { name: 'Access rules' }).waitFor()
	})

	await step('empty views say what to do', async () => {
		const empty = { clients: 'Connect one', subscriptions: 'Subscribe with', queues: 'No messages are queued', streams: 'Create one', rules: 'Create one', sinks: 'Create one', connectors: 'Create one', devices: 'Add one', bans: 'Add a ban', keys: 'No API keys yet', 'acl?tab=history': 'no versions yet' }
		for (const [view, words] of Object.entries(empty)) {
			await go(view)
			await see(words)
			await picture(`empty ${view}`)
		}
	})
}
