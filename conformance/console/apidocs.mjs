// Tries the APIs from a browser: node apidocs.mjs BROWSER API_URL DASHBOARD_URL ALLOWED_PAGE OTHER_PAGE ID SECRET.
import assert from 'node:assert/strict'
import { open } from './session.mjs'

const [program, api, dashboard, allowedPage, otherPage, id, secret] = process.argv.slice(2)
const { browser, page } = await open(program, api)

// Rendering and scrolling hundreds of operations would be most of the test's time, so the documents list only those in use.
await page.route('**/api-docs/*.json', async (route) => {
	const json = await (await route.fetch()).json()
	const isInUse = ([path]) => ['/mqtt/publish', '/brokers/{node}', '/tenants', '/banned'].includes(path)
	await route.fulfill({ json: { ...json, tags: [], paths: Object.fromEntries(Object.entries(json.paths).filter(isInUse)) } })
})
await page.setViewportSize({ width: 640, height: 400 })
const click = (button) => button.dispatchEvent('click')

/** Opens Swagger UI, and fills the first form under Authorize. */
async function authorize(address, name, password) {
	await page.goto(`${address}/api-docs/index.html`)
	await page.addStyleTag({ content: '*, ::after { animation: none !important; transition: none !important }' })
	await click(page.locator('.auth-wrapper > .authorize'))
	const form = page.locator('.auth-container').first()
	await form.locator('[name=username]').fill(name)
	await form.locator('[name=password]').fill(password)
	await click(form.locator('button.authorize'))
	await click(form.locator('.btn-done'))
}

/** Selects another document, which has an operation. */
async function select(label, operation) {
	await page.locator('#select').selectOption({ label })
	await page.locator(`.opblock[id$="-${operation}"]`).waitFor()
}

/** Sends an operation as it is prefilled, and returns the status and body that the page shows. */
async function execute(operation) {
	const block = page.locator(`.opblock[id$="-${operation}"]`)
	for (const button of ['.opblock-summary-control', '.try-out__btn', '.execute']) {
		await click(block.locator(button))
	}
	const text = await block.locator('.live-responses-table .response').innerText()
	return text.trim()
}

/** Changes the tenant from a page of another origin, and returns the ETag or the error. */
async function callFrom(address) {
	await page.goto(address)
	const headers = { Authorization: `Basic ${btoa(`${id}:${secret}`)}`, 'Content-Type': 'application/json', 'If-Match': '*' }
	return page.evaluate(
		([url, headers]) => fetch(url, { method: 'PUT', headers, body: '{}' }).then((response) => response.headers.get('ETag'), String),
		[`${api}/api/lacewing/v1/tenants/acme`, headers],
	)
}

try {
	// The key is entered once. It works for v5 only on the dashboard's port, and for the others only on the API's.
	await authorize(api, id, secret)
	const filter = page.getByPlaceholder('Filter by name, path or role')
	await filter.fill('POST /Tenants')
	await page.locator('.opblock[id$="-list_tenants"]').waitFor({ state: 'detached' })
	assert.match(await page.locator('.opblock-summary-description').innerText(), /\(role: admin\)$/)
	await filter.fill('')
	assert.match(await execute('create_tenant'), /^201/)
	await select('REST API v3, items dialect (active)', 'mqtt_publish')
	assert.match(await execute('mqtt_publish'), /^200.*"code": 0/s)
	assert.match(await execute('get_broker'), /^200/)
	await select('REST API v5', 'list_bans')
	assert.match(await execute('list_bans'), /^200/)

	await authorize(dashboard, id, secret)
	assert.match(await execute('list_tenants'), /^200.*acme/s)

	await page.unrouteAll() // while it intercepts requests, Playwright answers preflights itself
	assert.match(await callFrom(allowedPage), /^"\w+"$/)
	assert.match(await callFrom(otherPage), /Failed to fetch/)
} finally {
	await browser.close()
}
