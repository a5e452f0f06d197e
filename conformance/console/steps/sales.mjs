// Members and sales, as a provisioner. The device sn1 has a queued command and two retained messages, and the client watcher is connected.
import { same } from '../session.mjs'

export default async function ({ page, dialog, step, go, button, link, field, row, see, errorAt, submit, answer, logIn, logOut, request, call, picture, inspect }) {
	const api = 'api/lacewing/v1/'
	const read = async (path) => (await request('GET', api + path)).json()
	const change = async (method, path, data) => same((await request(method, api + path, data)).ok(), true, `success of ${method} ${path}`)
	const allow = (topic) => ({ permission: 'allow', action: 'subscribe', topic })
	const warnings = page.locator('.toast.warnings')
	await logIn('ada', 'a password')

	await step('a client’s page shows a resumed subscription, and a ban of its address', async () => {
		await change('PUT', 'acl/users', { items: [{ username: 'watcher', rules: [{ permission: 'deny', action: 'all', topic: 'news' }] }] })
		await change('DELETE', 'acl/user?username=watcher')
		await change('POST', 'bans', { type: 'ip_address', value: '127.0.0.10', reason: 'not 127.0.0.1', disconnect: false })
		same([(await read('bans?address=127.0.0.1')).total, (await read('bans?address=127.0.0.10')).total, await call('GET', api + 'bans?address=x')], [0, 1, 400], 'bans by address')
		await change('POST', 'bans', { type: 'ip_address', value: '127.0.0.0/29', disconnect: false })
		await go('client/watcher')
		await row('Subscription resumed').filter({ hasText: 'news' }).waitFor()
		await link('Banned').waitFor()
		await picture('a resumed subscription')
	})

	await change('PATCH', 'acl/groups', { items: [{ name: 'seller', rules: [allow('hp/sn1/#')], add_members: [{ username: 'ann' }] }, { name: 'buyer', rules: [], add_members: [{ username: 'bob' }] }] })
	await change('POST', 'admins', { username: 'pia', password: 'a password', role: 'provisioner' })
	await logOut()
	await logIn('pia', 'a password')

	await step('the dialogs for users name a missing plugin and the groups', async () => {
		await go('devices')
		await see('their passwords are not checked until an admin loads')
		await button('Add device user').click()
		await submit('Add', { Username: 'ann', Password: 'secret' })
		await see('whose rules the new user will get: seller.', dialog)
		await picture('a member becomes a user')
		await answer('Add anyway')
		await see('Stored ann, but its password is not checked yet.')
		await see('is already a member of a group', warnings)
		await button('Add device user').click()
		await answer('Add', { Username: 'dev1', Password: 'secret' })
		await see(/"dev1" starts confined.*open the user under Device users/, warnings)
		await picture('users without a plugin')
		await button('Delete', row('ann')).click()
		await see('Its memberships end too: seller.', dialog)
		await answer('Cancel')
		await link('ann').click()
		await see('This user is a member of a group')
		same([await warnings.count(), await button('End confinement').count()], [0, 0], 'warnings of the last page, and buttons that end a confinement')
	})

	await step('a membership changes only on request', async () => {
		const expiry = async () => (await read('acl/memberships?username=ann')).items[0].until
		await link('seller').click()
		await button('Add member').click()
		await submit('Add', { Username: 'ann', Expires: '2099-01-01T12:00' })
		await see('ann is already a member of seller (expires: Never)', dialog)
		await picture('a shortened membership')
		same(await expiry(), undefined, 'expiry before the confirmation')
		await answer('Change the expiry')
		await button('Edit', row('2099')).click()
		same(await field('Expires', dialog).inputValue(), '2099-01-01T12:00', 'expiry in the form')
		await answer('Save', { Expires: '' })
		same(await expiry(), undefined, 'expiry after the edit')
	})

	await step('an invalid rule is named by its line', async () => {
		await field('Rules').fill('allow subscribe hp/sn1/#\n\nallow subscribe hp/#/x')
		await button('Apply').click()
		await errorAt('Rules', 'line 3:')
		await button('Discard changes').click()
	})

	await step('a sale deletes what it names, and the rest can follow', async () => {
		const topics = 'Delete the retained messages of these topics'
		await button('Move rules').click()
		await submit('Move rules', { 'To group': 'buyer' })
		await see('would stay below the moved topics: 2.', dialog)
		await field(topics, dialog).fill('hp/sn1/state')
		await submit('Move rules', { 'End the sessions of these device users': 'sn1' })
		await see('persistent sessions: 1, their queued messages: 1, retained messages: 1', dialog)
		await inspect('a sale')
		await answer('Confirm the move')
		await see('deleted (persistent sessions: 1, their queued messages: 1, retained messages: 1)')
		await see('stay below the moved topics: 1.', warnings)
		await picture('after a sale')
		await go('acl?tab=groups&group=buyer')
		await button('Clean up after a sale').click()
		await submit('Delete', { [topics]: 'hp/sn1/#' })
		await see('retained messages: 1', dialog)
		await answer('Confirm the deletion')
		await see('deleted (persistent sessions: 0, their queued messages: 0, retained messages: 1)')
	})

	await step('a warning about a list is not shown as a success', async () => {
		await go('acl?tab=users')
		await link('dev1').click()
		await field('Rules').fill('allow all a/#\n\ndeny all a/b')
		await button('Apply').click()
		await see('line 3 never matches, because line 1', warnings)
	})

	await logOut()
	await logIn('ada', 'a password')

	await step('the audit log finds a member, and names a sale', async () => {
		same(await call('GET', api + 'clients/controller'), 404, 'status of the sold device’s session')
		await go('audit?target=ann')
		await row('Create a group, add or edit a member').waitFor()
		await go('audit?target=seller')
		await row('Move rules to another group, clean up after a sale').waitFor()
		await picture('a sale in the audit log')
	})

	await step('who has access names each user once', async () => {
		await change('PUT', 'acl/all_clients', { rules: [allow('hp/${username}/#')] })
		await go('acl?tab=who&topic=hp/sn1/state')
		await link('sn1', row('List for all clients')).waitFor()
		same(await row('buyer').count(), 1, 'rows of a group with one member')
		await picture('the users of a topic')
	})

	await step('ending a confinement says what still confines the user', async () => {
		await change('POST', 'device_users', { name: 'dev2', password: 'secret' })
		await go('device/dev2')
		await button('End confinement').click()
		await answer('End confinement')
		await see('still denied what no rule allows, because the list for all clients', warnings)
	})
}
