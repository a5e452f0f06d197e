// The device users of a node that runs mosquitto's files. Its password file has bob and eve, and eve is also stored.
import { same } from '../session.mjs'

export default async function ({ step, go, button, row, see, answer, logIn, inspect }) {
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
}
