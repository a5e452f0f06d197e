// Looks at the first page of a node that is broken in five ways, and follows each line. troubles_test.go starts it,
// and breaks the node when it has printed its first line.
//
//	node troubles.mjs BROWSER ADDRESS
import { createRequire } from 'node:module'

const { chromium } = createRequire(new URL('../../dashboard/', import.meta.url))('playwright-core')
const [program, address] = process.argv.slice(2)
const browser = await chromium.launch({ executablePath: program, args: ['--disable-gpu', '--disable-software-rasterizer'] })
const page = await browser.newPage({ viewport: { width: 1280, height: 760 }, locale: 'en-GB' })
page.setDefaultTimeout(300_000)

await page.goto(address)
await page.getByLabel('Username').fill('admin')
await page.getByLabel('Password', { exact: true }).fill('public')
await page.keyboard.press('Enter')
await page.getByRole('button', { name: 'Not now' }).click()
await page.locator('.panels').filter({ hasText: '20,000' }).waitFor()
console.log('the page is open')

// What the line has, and what the page behind its link has.
const troubles = { 'deaf-reader': 'plant/speed', 'plant/flood': 'flood', 'loose-wire': 'Connected', 'login was rejected': 'Login rejected', 'Disk syncs take': 'emqx@' }
const line = (text) => page.locator('.alerts li').filter({ hasText: text }).first()
await page.addLocatorHandler(page.getByRole('button', { name: /^Show \d+ more/ }), (more) => more.click())
const began = Date.now()
await Promise.all(
	Object.keys(troubles).map(async (text) => {
		const says = await line(text).innerText()
		console.log(`after ${Math.round((Date.now() - began) / 1000)} s: ${says.replaceAll('\n', ' | ')}`)
	}),
)
if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/five-troubles.png` })
for (const [text, behind] of Object.entries(troubles)) {
	await line(text).getByRole('link').click()
	await page.locator('.alerts').waitFor({ state: 'detached' })
	await page.locator('main :is(td, h1)').filter({ hasText: behind }).first().waitFor({ timeout: 60_000 })
	await page.goBack()
}
await browser.close()
