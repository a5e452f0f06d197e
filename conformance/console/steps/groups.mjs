// The pages of access groups, and the list of who may use a topic.
import { same } from '../session.mjs'

export default async function ({ step, go, button, link, field, row, see, answer, logIn, request, inspect }) {
	const api = 'api/lacewing/v1/'
	const read = async (path) => (await request('GET', api + path)).json()
	const change = async (method, path, data) => same((await request(method, api + path, data)).ok(), true, `success of ${method} ${path}`)
	await logIn('ada', 'a password')

	await step('a group gets rules and members, and a rule moves to another group', async () => {
		const command = 'allow publish no-retain hp/1/cmd'
		const rulesOf = async (name) => (await read('acl/groups?name=' + name)).items[0].rules.map(({ topic, action }) => [topic, action])
		await change('PATCH', 'acl/groups', { items: [{ name: 'buyer', rules: [] }] })
		await go('acl?tab=groups')
		await button('Add group').click()
		await answer('Add', { Name: 'seller' })
		await field('Rules').fill(command)
		await change('PATCH', 'acl/groups', { items: [{ name: 'seller', add_rules: [{ permission: 'allow', action: 'subscribe', topic: 'hp/2/state' }] }] })
		await button('Apply').click()
		await button('Discard changes').waitFor({ state: 'hidden' })
		same(await rulesOf('seller'), [['hp/2/state', 'subscribe'], ['hp/1/cmd', 'publish_no_retain']], 'rules after a simultaneous change')
		await button('Add member').click()
		await answer('Add', { Username: 'installer', Expires: '2099-01-01T12:00' })
		await row('installer').waitFor()
		await inspect('a group')
		await button('Move rules').click()
		await answer('Move rules', { 'To group': 'buyer', Rules: command })
		same([await rulesOf('seller'), await rulesOf('buyer')], [[['hp/2/state', 'subscribe']], [['hp/1/cmd', 'publish_no_retain']]], 'rules after the move')
		await go('acl?tab=users')
		await see('A member of a group also has the group’s rules')
		await go('acl?tab=who&topic=hp/2/state')
		await inspect('who has access')
		await link('installer').click()
		await button('Remove', row('seller')).click()
		await answer('Remove')
		same((await read('acl/memberships')).total, 0, 'memberships')
	})

	await step('a list keeps a rule that excludes retained messages', async () => {
		await go('device/pump')
		await field('Rules').fill('allow all no-retain hp/#')
		await button('Apply').click()
		await button('Discard changes').waitFor({ state: 'hidden' })
		same((await read('acl/user?username=pump')).rules.map(({ topic, action }) => [topic, action]), [['hp/#', 'all_no_retain']], 'rules')
	})

	await step('a group is deleted', async () => {
		await go('acl?tab=groups&group=seller')
		await button('Delete').click()
		await answer('Delete')
		await row('buyer').waitFor()
		await go('acl?tab=groups&group=seller')
		await see('This group does not exist.')
	})
}
