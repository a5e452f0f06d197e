// The list of sites.
import { same } from '../session.mjs'

export default async function ({ page, main, step, go, button, row, see, answer, logIn, inspect }) {
	await logIn('ada', 'a password')

	await step('each state is shown, and the texts of a site stay text', async () => {
		await go('sites')
		await see('Online', row('berlin'))
		for (const words of ['Behind', '985 (10', '<b>1</b>', 'disk_slow', 'Its clock is 3']) await see(words, row('<img src=x'))
		for (const words of ['Silent', 'Last seen', 'was 12']) await see(words, row('cairo'))
		await see('not a JSON object', row('delhi'))
		same(await main.locator('td img, td b').count(), 0, 'elements from a report')
		await inspect('sites')
	})

	await step('a phone shows the backlog and the alert', async () => {
		await page.setViewportSize({ width: 375, height: 760 })
		for (const words of ['985 (10', 'disk_slow']) await see(words, row('<img src=x'))
		await inspect('narrow sites')
		await page.setViewportSize({ width: 1280, height: 900 })
	})

	await step('the list has pages and a filter, and a site is forgotten', async () => {
		await button('Next').click()
		await row('shop-49').waitFor()
		await button('Silent 1').click()
		await button('Forget', row('cairo')).click()
		await answer('Forget')
		await see('No site matches.')
	})
}
