// A browser with helpers for the console. Each step prints a line of JSON, which the Go test turns into a subtest.
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'

const packages = createRequire(new URL('../../dashboard/', import.meta.url))
const axeSource = readFileSync(packages.resolve('axe-core/axe.min.js'), 'utf8')

export function same(got, want, what) {
	if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`)
}

/** Opens a page. If PICTURES names a directory, screenshots of all views and of failed steps are saved there. */
export async function open(program, address) {
	const browser = await packages('playwright-core').chromium.launch({ executablePath: program, args: ['--disable-gpu', '--disable-software-rasterizer'] })
	const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, locale: 'en-GB' })
	context.setDefaultTimeout(Number(process.env.STEP_SECONDS ?? 120) * 1000)
	const page = await context.newPage()

	const faults = [] // what no step may leave behind
	page.on('pageerror', (error) => faults.push(`error: ${error.message}`))
	page.on('console', (message) => {
		// The browser itself logs each failed request; the steps check what the page makes of it.
		if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) faults.push(`console: ${message.text()}`)
	})
	page.on('request', (request) => request.url().replace(/^blob:.*/, address).startsWith(address) || faults.push(`request outside the console: ${request.url()}`))
	page.on('response', (response) => response.status() === 403 && faults.push(`the page made a call that its role does not allow: ${response.url()}`))
	page.on('request', (request) => /\/api\/(?!.*\/login)/.test(request.url()) && !request.headers().authorization && faults.push(`call without a token: ${request.url()}`))
	page.on('dialog', (dialog) => (dialog.type() === 'beforeunload' ? dialog.accept() : faults.push(`dialog: ${dialog.message()}`)))

	const main = page.locator('main')
	const dialog = page.getByRole('dialog')
	const picture = (name) => process.env.PICTURES && page.screenshot({ path: `${process.env.PICTURES}/${name.replaceAll(/\W+/g, '-')}.png` })
	const s = {
		browser,
		page,
		main,
		dialog,
		address,
		picture,
		failed: false,
		async step(name, work) {
			let error
			try {
				await work()
			} catch (fault) {
				error = `${fault.message}\n${fault.stack.match(/steps\/.*/)?.[0] ?? ''}`
				error += `\nThe page shows: ${await page.evaluate(() => document.querySelector('main')?.innerText.replaceAll(/\s+/g, ' ').slice(0, 1000)).catch(String)}`
				await picture('failed ' + name)
				await page.keyboard.press('Escape')
			}
			error = [error, ...faults.splice(0)].filter(Boolean).join('\n')
			s.failed ||= !!error
			console.log(JSON.stringify({ name, error }))
		},
		/** Opens a view, and waits until the previous one is gone. A draft is discarded. */
		async go(view) {
			await page.evaluate(() => (location.hash = '#/nowhere'))
			const question = page.getByRole('dialog', { name: 'Discard your changes?' })
			await main.getByRole('heading', { name: 'Page not found' }).or(question).waitFor()
			if (await question.isVisible()) await s.button('Discard changes', question).click()
			await main.getByRole('heading', { name: 'Page not found' }).waitFor()
			await page.goto(`${address}#/${view}`)
			await main.getByRole('heading', { name: 'Page not found' }).waitFor({ state: 'detached' })
			await main.locator('h1').waitFor()
		},
		button: (name, within = main) => within.getByRole('button', { name, exact: true }),
		link: (name, within = main) => within.getByRole('link', { name, exact: true }),
		field: (name, within = main) => within.getByLabel(name, { exact: true }),
		row: (text) => main.getByRole('row').filter({ hasText: text }),
		region: (name) => main.getByRole('region', { name, exact: true }),
		/** Waits for a text. */
		see: (words, within = page) => within.getByText(words).filter({ visible: true }).first().waitFor(),
		/** Waits for an error beside a field. */
		errorAt: (label, words) => page.locator('.field').filter({ has: page.getByLabel(label, { exact: true }) }).getByRole('alert').filter({ hasText: words }).waitFor(),
		/** Fills the fields of the dialog and presses one of its buttons. */
		async submit(name, fields = {}) {
			for (const [label, value] of Object.entries(fields)) await s.field(label, dialog).fill(value)
			await s.button(name, dialog).click()
		},
		/** Like submit, and waits until the dialog has closed. */
		async answer(name, fields) {
			await s.submit(name, fields)
			await dialog.waitFor({ state: 'hidden' })
		},
		async download(start) {
			const [file] = await Promise.all([page.waitForEvent('download'), start()])
			return readFileSync(await file.path())
		},
		async logIn(username, password) {
			await s.field('Username').fill(username)
			await s.field('Password').fill(password)
			await page.keyboard.press('Enter')
			await page.locator('.account').filter({ hasText: username }).waitFor()
		},
		async logOut() {
			await page.locator('.account').click()
			await s.button('Log out', page).click()
			await s.button('Log in').waitFor()
		},
		/** Calls an API with the page's login, and returns the response. */
		async request(method, path, data) {
			const token = await page.evaluate(() => sessionStorage.getItem('lacewing.token'))
			return context.request.fetch(address + path, { method, data, headers: { Authorization: `Bearer ${token}` } })
		},
		call: async (method, path, data) => (await s.request(method, path, data)).status(),
		/** Replaces the text of a code editor. */
		async write(label, text) {
			await s.field(label).click()
			await page.keyboard.press('Control+a')
			await page.keyboard.insertText(text)
		},
		publish: async (topic, payload) => same(await s.call('POST', 'api/v3/mqtt/publish', { topic, payload, qos: 1, client_id: 'test' }), 200, 'status of a publish'),
		/** Repeats an action until a locator appears. */
		async until(locator, action) {
			for (let tries = 0; ; tries++) {
				await action(tries)
				if (await locator.first().waitFor({ timeout: 1000 }).then(() => true, (fault) => tries > 60 && Promise.reject(fault))) return
			}
		},
		/** Checks the page with axe-core, or with only some of its rules, and checks that it fits the screen. */
		async inspect(name, runOnly) {
			await picture(name)
			same(await page.evaluate(() => document.documentElement.scrollWidth > innerWidth), false, `${name} is wider than the screen`)
			if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axeSource)
			const found = await page.evaluate(async (runOnly) => (await axe.run({ runOnly, resultTypes: ['violations'], preload: false })).violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].any[0]?.message ?? ''}`), runOnly)
			same(found, [], `axe-core on ${name}`)
		},
	}
	await page.goto(address)
	return s
}
