// Uses the console as people do, in a real browser. console_test.go starts it with nodes, clients and a proxy, and reads
// a line of JSON for each step.
//
//	node browser.mjs BROWSER ADDRESS
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import others, { views as otherViews } from './views.mjs'

const packages = createRequire(new URL('../../dashboard/', import.meta.url))
const { chromium } = packages('playwright-core')
const [program, address] = process.argv.slice(2)
const axe = readFileSync(packages.resolve('axe-core/axe.min.js'), 'utf8')
const browser = await chromium.launch({ executablePath: program, args: process.getuid() === 0 ? ['--no-sandbox'] : [] })
const context = await browser.newContext({ viewport: { width: 1280, height: 760 }, locale: 'en-GB' })
context.setDefaultTimeout(30_000)
const page = await context.newPage()

const faults = [] // what no step may leave behind
page.on('pageerror', (error) => faults.push(`error: ${error.message}`))
page.on('console', (message) => {
	// The browser itself writes a line for each refused call; the steps look at what the page makes of it.
	if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) faults.push(`console: ${message.text()}`)
})
page.on('request', (request) => request.url().startsWith(address) || faults.push(`request beside the console: ${request.url()}`))
page.on('dialog', (dialog) => faults.push(`dialog: ${dialog.message()}`))

let failed = false
async function step(name, work) {
	let error
	try {
		await work()
	} catch (fault) {
		error = fault.message
		if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/${name.replaceAll(/\W+/g, '-')}.png` })
	}
	error ??= faults.splice(0).join('\n')
	failed ||= !!error
	console.log(JSON.stringify({ name, error }))
}
function same(got, want, what) {
	if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`)
}

const go = (hash) => page.goto(address + hash)
const button = (name) => page.getByRole('button', { name })
const link = (name) => page.getByRole('link', { name })
const row = (text) => page.getByRole('row').filter({ hasText: text })
const text = (words) => page.getByText(words)
const answer = (name) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click()
const first = () => page.locator('tbody tr').first()

await step('a wrong password says so', async () => {
	await go('')
	await page.locator('input:focus').waitFor() // the first field has it
	await page.keyboard.type('admin')
	await page.keyboard.press('Tab')
	await page.keyboard.type('wrong')
	await page.keyboard.press('Enter')
	await page.getByRole('alert').filter({ hasText: 'Incorrect username or password.' }).waitFor()
})

await step('the default password leads to choosing one', async () => {
	await page.getByLabel('Password').fill('public')
	await page.keyboard.press('Enter')
	await text('Change the default password').waitFor()
	await page.getByLabel('New password').fill('public')
	await text('must be different from the current one').waitFor()
	await page.getByLabel('New password').fill('a better one')
	await page.keyboard.press('Enter')
	await link('Clients').waitFor()
})

await step('the overview has totals, and an alert leads to its client', async () => {
	await page.locator('.totals').filter({ hasText: 'subscriptions' }).waitFor()
	await page.locator('.alerts li').filter({ hasText: 'reader' }).getByRole('link').first().click({ timeout: 120_000 }) // it has to wait for a while
	await page.getByRole('heading', { name: 'reader' }).waitFor()
})

await step('clients are found, filtered and ordered by the server', async () => {
	await link('Clients').click()
	await row('reader').waitFor()
	await page.getByRole('searchbox').fill('meter-')
	await text('4 clients').waitFor()
	await page.getByLabel('Status').selectOption('offline')
	await text('1 client').waitFor()
	await page.reload() // the address has it all
	await row('meter-away').waitFor()
	same(await page.locator('tbody tr').count(), 1, 'rows')
	await go('#/clients')
	await button('Client ID').click()
	await first().filter({ hasText: '<img' }).waitFor()
	await button('Queued').click()
	await first().filter({ hasText: /reader|meter-away/ }).waitFor()
})

await step('what clients send stays text', async () => {
	await row('<img src=x onerror=alert(1)>').filter({ hasText: 'U+202E' }).getByRole('link').click()
	await page.getByRole('heading', { name: '<img src=x onerror=alert(1)>' }).waitFor()
	same(await page.locator('img').count(), 0, 'images')
})

await step('a client shows its queue, window, subscriptions, will and past', async () => {
	await go('#/client/reader')
	await text('connected for').waitFor()
	await page.locator('.facts div').filter({ hasText: 'In flight' }).filter({ hasText: /[1-9]\d* of/ }).waitFor()
	await page.getByRole('region', { name: 'Queued' }).getByText('plant/7/speed').first().waitFor()
	await page.getByRole('region', { name: 'Subscriptions' }).getByText('plant/#').waitFor()
	await text('state/reader').waitFor()
	await page.getByRole('region', { name: 'Events' }).getByText('connected').first().waitFor()
})

await step('its packets can be watched, though it is on another node', async () => {
	await go('#/client/meter-1')
	await button('Start trace').click()
	await page.getByRole('region', { name: 'Packet trace' }).getByText('PINGREQ').first().waitFor()
	await button('Stop').click()
	await button('Start trace').waitFor()
})

await step('it is unsubscribed', async () => {
	const filters = page.getByRole('region', { name: 'Subscriptions' })
	await filters.getByRole('row').filter({ hasText: 'news' }).getByRole('button').click()
	await answer('Unsubscribe')
	await filters.getByText('This client has no subscriptions.').waitFor()
})

await step('it is kicked, and a no does nothing', async () => {
	await button('Kick').click()
	await page.keyboard.press('Escape')
	await button('Kick').click()
	await answer('Kick')
	await text('Applied to 1 client.').waitFor()
	await page.getByRole('region', { name: 'Events' }).getByText('kicked').first().waitFor()
})

await step('it is banned', async () => {
	await go('#/client/meter-2')
	await button('Ban').click()
	await page.getByRole('dialog').getByLabel('Duration').selectOption('3600')
	await answer('Ban')
	await text('Applied to 1 client.').waitFor()
})

await step('a session is ended, and its past stays', async () => {
	await go('#/client/meter-away')
	await text('Offline for').waitFor()
	await button('End session').click()
	await answer('End session')
	await text('has no session').waitFor()
	await page.getByRole('region', { name: 'Events' }).getByText('Session ended', { exact: true }).waitFor()
})

await step('all clients that match are kicked', async () => {
	await go('#/clients?q=many-')
	await text('All 3 matching').waitFor()
	await button('Kick').click()
	await page.getByRole('heading', { name: 'Kick 3 clients?' }).waitFor()
	await answer('Kick')
	await text('Applied to 3 clients.').waitFor()
})

await step('chosen clients are kicked', async () => {
	await go('#/clients?q=chosen-')
	await page.getByRole('checkbox', { name: 'chosen-1' }).check()
	await page.getByRole('checkbox', { name: 'chosen-3' }).check()
	await text('2 selected').waitFor()
	await button('Kick').click()
	await answer('Kick')
	await text('Applied to 2 clients.').waitFor()
})

await step('Queues has sessions and shared subscriptions', async () => {
	await link('Queues').click()
	await row('reader').waitFor()
	await row('workers').filter({ hasText: 'jobs/#' }).waitFor()
	await button('Oldest').click()
	await page.getByRole('columnheader', { name: 'Oldest' }).and(page.locator('[aria-sort=descending]')).waitFor()
})

await step('a user is banned, and the rejected logins are listed', async () => {
	await go('#/events?username=intruder') // who tries again and again
	await row('connected').first().waitFor()
	await button('Ban').click()
	await answer('Ban')
	await row('Login rejected').first().waitFor()
	await page.getByLabel('Event', { exact: true }).selectOption('dropped')
	await text('No events recorded.').waitFor()
})

await others({ page, step, same, go, button, link, row, text, answer })

const views = ['now', 'clients', 'client/reader', 'client/nobody', 'queues', 'events', ...otherViews]
for (const [width, colorScheme] of [[1280, 'light'], [1280, 'dark'], [360, 'light'], [360, 'dark']]) {
	await page.setViewportSize({ width, height: 760 })
	await page.emulateMedia({ colorScheme })
	for (const view of views) {
		await step(`${view} at ${width} px, ${colorScheme}`, async () => {
			await go('#/' + view)
			await page.waitForLoadState('networkidle')
			await page.locator('main h1').first().waitFor({ state: 'attached' })
			if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/${view.replaceAll(/\W/g, '-')}-${width}-${colorScheme}.png` })
			same(await page.evaluate(() => document.documentElement.scrollWidth > innerWidth), false, 'wider than the screen')
			await page.evaluate(axe)
			const { violations } = await page.evaluate(() => axe.run())
			same(violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`), [], 'axe-core')
		})
	}
}

await step('the other language', async () => {
	await page.setViewportSize({ width: 1280, height: 760 })
	await button('中文').click()
	await link('客户端').waitFor()
	same(await page.evaluate(() => document.documentElement.lang), 'zh', 'language of the page')
	await button('English').click()
	await link('Clients').waitFor()
})

await step('a page that nobody looks at asks nothing', async () => {
	await page.clock.install()
	await go('#/queues')
	await row('reader').waitFor()
	await page.evaluate(() => {
		Object.defineProperty(document, 'hidden', { configurable: true, get: () => true })
		document.dispatchEvent(new Event('visibilitychange'))
	})
	let asked = 0
	const counter = () => asked++
	page.on('request', counter)
	await page.clock.runFor(120_000)
	same(asked, 0, 'requests while hidden')
	await page.evaluate(() => {
		delete document.hidden
		document.dispatchEvent(new Event('visibilitychange'))
	})
	await page.waitForResponse(/top\/clients/)
	page.off('request', counter)
	await page.clock.resume()
})

await step('the login can be ended', async () => {
	const token = await page.evaluate(() => sessionStorage.getItem('lacewing.token'))
	await button('Log out').click()
	await page.getByLabel('Password').waitFor()
	const status = await page.evaluate(async (token) => (await fetch('api/lacewing/v1/login', { headers: { Authorization: `Bearer ${token}` } })).status, token)
	same(status, 401, 'status of the old token')
})

await browser.close()
process.exit(failed ? 1 : 0)
