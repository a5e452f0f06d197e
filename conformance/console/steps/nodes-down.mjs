// The pages of n1, while the Go test stops n3 and then n2. endpoint is the URL of an HTTP server.
import { same } from '../session.mjs'

export default async function ({ page, main, region, step, go, button, field, row, see, submit, answer, dialog, picture, publish, until, logIn, call }, endpoint) {
	const api = 'api/lacewing/v1/'
	const nodeRow = (name, state) => region('Nodes').getByRole('row').filter({ hasText: name }).filter({ hasText: state })
	await logIn('ada', 'a password')

	await step('a drained node has a notice', async () => {
		await go('nodes')
		await button('Drain', row('n3@')).click()
		await see('until you resume or restart it', dialog)
		await answer('Drain')
		await go('overview')
		await see('until they are resumed or restarted: n3@127.0.0.1')
		await go('listeners')
		await row('mqtt:tcp external').getByText('Node refuses clients').last().waitFor()
	})

	await step('a sink and a rule are created with a node down', async () => {
		await go('nodes')
		await nodeRow('n3@', 'Down').waitFor()
		await go('sink')
		await field('Name').fill('archive')
		await field('Type').selectOption('http')
		await field('URL').fill(endpoint)
		await button('Create').click()
		await see('No rule writes to this sink yet.')
		const rule = { sql: 'SELECT topic FROM "readings/#"', actions: [{ type: 'sink', sink: 'archive' }] }
		same(await call('PUT', `${api}rules/readings`, rule), 200, 'status of saving the rule')
		await publish('readings/1', 'x')
		for (const [view, name] of [['rules', 'readings/#'], ['sinks', 'archive']]) {
			await go(view)
			await row(name).waitFor()
			await see(/n3@127\.0\.0\.1/) // the counters lack that node
		}
	})

	await step('the deletion of a sale is offered again while a node is down', async () => {
		const items = [{ name: 'seller', rules: [{ permission: 'allow', action: 'subscribe', topic: 'hp/sn1/#' }] }, { name: 'buyer', rules: [] }]
		same(await call('PATCH', `${api}acl/groups`, { items }), 200, 'status of creating the groups')
		const users = 'End the sessions of these device users'
		await go('acl?tab=groups&group=seller')
		await button('Move rules').click()
		await submit('Move rules', { 'To group': 'buyer', [users]: 'sn1' })
		await submit('Confirm the move')
		await see(/The rules have moved.*may remain on n3@127\.0\.0\.1/, dialog)
		same(await field(users, dialog).inputValue(), 'sn1', 'users of the repeated deletion')
		await submit('Delete')
		await submit('Confirm the deletion')
		await see(/Data was deleted.*may remain on n3@127\.0\.0\.1/, dialog)
		await picture('an unfinished sale')
		await answer('Cancel')
	})

	await step('access rules are changed with a node down', async () => {
		await go('acl')
		await main.getByRole('textbox', { name: 'Access rules' }).click()
		await page.keyboard.press('Control+a')
		await page.keyboard.insertText('{deny, all, publish, ["secret"]}.\n{allow, all}.')
		await button('Apply').click()
		await answer('Apply')
		await see(/Version 1.*n3@127\.0\.0\.1/)
	})

	await step('a node without a quorum is not called running', async () => {
		await go('nodes')
		await nodeRow('n2@', 'Down').waitFor()
		await nodeRow('n1@', 'Isolated').waitFor()
		await until(main.getByText(/no quorum|does not answer/), () => go('explain?publisher=pump&topic=plant&qos=1'))
	})
}
