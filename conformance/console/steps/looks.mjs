// Every view with data: wide and at 360 pixels, light and dark.
const views = [
	...['overview', 'start', 'metrics?by=node', 'events', 'clients', 'client/reader', 'topics', 'topics/plant%2F7%2Fspeed', 'subscriptions', 'queues', 'usage', 'explain?topic=jobs/1&publisher=plant', 'mqtt'],
	...['streams', 'stream/boiler', 'topics/boiler%2F1?tab=history'],
	...['rules', 'rule/hot', 'sinks', 'sink/service?tab=settings', 'schemas', 'connectors', 'bridge/cloud', 'webhook?tab=dead_letters', 'sites', 'devices', 'device/pump', 'tenants', 'acl', 'acl?tab=users', 'bans', 'certificates'],
	...['nodes', 'listeners', 'listener/ssl.external', 'plugins', 'plugins/emqx_auth_pgsql', 'settings', 'backup', 'admins', 'keys', 'audit'],
]

export default async function ({ page, main, step, go, button, link, inspect }) {
	for (const view of views) {
		await step(`${view} is accessible and fits`, async () => {
			await page.setViewportSize({ width: 1280, height: 900 })
			await page.emulateMedia({ colorScheme: 'light' })
			await go(view)
			await main.locator('.card').first().waitFor()
			await main.getByText('Loading …').first().waitFor({ state: 'detached' })
			await inspect(`view ${view}`)
			await page.emulateMedia({ colorScheme: 'dark' })
			await page.locator('[data-theme=dark]').waitFor()
			await inspect(`dark ${view}`, ['color-contrast', 'link-in-text-block'])
			await page.setViewportSize({ width: 360, height: 760 })
			await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))) // charts follow a frame later
			await inspect(`narrow ${view}`, ['button-name', 'link-name', 'scrollable-region-focusable'])
		})
	}

	await step('the menu opens on a narrow screen', async () => {
		await button('Menu', page).click()
		await link('Queues', page).click()
		await main.getByRole('heading', { name: 'Queues', exact: true }).waitFor()
		await page.getByRole('navigation').waitFor({ state: 'hidden' })
	})
	await page.setViewportSize({ width: 1280, height: 900 })
	await page.emulateMedia({ colorScheme: 'light' })
}
