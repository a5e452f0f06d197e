// Streams, the history of a topic, and rules on recorded messages. After the first step, the Go test publishes 3,000
// readings to boiler/1, whose field n counts from 1.
import { same } from '../session.mjs'

export default async function ({ page, main, dialog, step, go, button, link, field, row, region, see, errorAt, submit, answer, download, publish, inspect, endpoint }) {
	const chart = (name) => main.getByRole('img', { name })
	const tile = (name, value) => main.locator('.tiles > div').filter({ hasText: name }).getByText(value, { exact: true }).waitFor()

	await step('one click records a topic', async () => {
		await go('topics/boiler')
		await button('Record history').click()
		await see('The stream boiler now records boiler/#.')
		await see('No messages have been recorded yet.')
	})

	await step('the history of a topic is charted, zoomed and paged', async () => {
		await go('stream/boiler')
		await tile('Messages', '3,000')
		await go('topics/boiler%2F1')
		await button('History').click()
		await button('All').click()
		await field('Field to plot').selectOption('"flow rate"[2]')
		await chart('"flow rate"[2]: Average 7, Minimum 7, Maximum 7').waitFor()
		await field('Field to plot').selectOption('n')
		await chart(/^n: .*Maximum 3,000$/).waitFor()
		await see('3,000 values')
		await see('Offset')
		await region('Messages').getByText('"n":2951,').waitFor()
		await button('Next').click()
		await region('Messages').getByText('"n":2950,').waitFor()

		await main.locator('.u-over').scrollIntoViewIfNeeded()
		const { x, y, width } = await main.locator('.u-over').boundingBox()
		await page.mouse.move(x + width / 2, y + 20)
		await page.mouse.down()
		await page.mouse.move(x - 10, y + 20, { steps: 5 })
		await page.mouse.up()
		await chart(/^n: .*Maximum (?!3,000)[\d,]+$/).waitFor()
		await see('Page 1')
		await button('Reset zoom').click()
		await see('3,000 values')

		await button('Custom').click()
		await submit('Set range', { From: '2020-01-02T00:00', Until: '2020-01-01T00:00' })
		await errorAt('Until', 'after the start')
		await inspect('time range dialog')
		await answer('Set range', { Until: '2020-01-03T00:00' })
		await button('Show all history').click()
		await see('3,000 values')
	})

	await step('a truncated series is continued, or the chart says that it is incomplete', async () => {
		// A real query runs out of time only after about a million messages, so this cuts off the next response.
		async function truncateAt(index) {
			const truncate = async (route) => {
				const series = await (await route.fetch()).json()
				await route.fulfill({ json: { ...series, points: series.points.slice(index), truncated: true, reached: series.points.at(index).at } })
			}
			await page.route('**/series?*', truncate, { times: 1 })
		}
		await truncateAt(2)
		await Promise.all([page.waitForResponse(/series\?.*until=/), button('Refresh').click()])
		await main.locator('.series[aria-busy=false]').getByText('3,000 values from 1 to 3,000').waitFor()
		same(await page.getByText('The chart is incomplete').count(), 0, 'warnings')

		await truncateAt(-1)
		await button('Refresh').click()
		await see('The chart is incomplete')
		await button('Show the missing part').click()
		await chart(/^n: .*Maximum (?!3,000)[\d,]+$/).waitFor()
		await button('Reset zoom').click()
	})

	await step('history is exported into a chosen file, or as a download', async () => {
		// A test cannot operate the browser's file dialog, so it supplies a file of the browser's private file system.
		await page.evaluate(() => (window.showSaveFilePicker = async () => (window.chosen = await (await navigator.storage.getDirectory()).getFileHandle('chosen', { create: true }))))
		await button('Export').click()
		await answer('Export')
		const lines = (await page.evaluate(async () => (await window.chosen.getFile()).text())).trim().split('\n')
		same([lines.length, JSON.parse(atob(JSON.parse(lines.at(-1)).payload)).n], [3000, 3000], 'number of lines and last reading')

		await page.evaluate(() => (window.showSaveFilePicker = undefined))
		await button('Export').click()
		await dialog.getByRole('radio', { name: /^CSV/ }).check()
		await inspect('export dialog')
		same((await download(() => answer('Export'))).toString().trim().split('\n').length, 3001, 'lines of the CSV file')
	})

	await step('a rule is tried on history, and fills a sink from it', async () => {
		await go('sink')
		await field('Name').fill('archive')
		await field('Type').selectOption('http')
		await field('URL').fill(endpoint + '/archive')
		await button('Create').click()
		await see('No rule writes to this sink yet.')
		await go('rule')
		await button('History').click()
		await button('Try on history').click()
		await main.getByRole('alert').filter({ hasText: /stream/ }).waitFor() // nothing records the example's topics
		await field('SQL').click()
		await page.keyboard.press('Control+a')
		await page.keyboard.insertText('SELECT payload.n AS n FROM "boiler/#" WHERE payload.n <= 30')
		await button('Try on history').click()
		await see('Messages tried: 100. Messages that yield rows: 30.')
		await inspect('rule on history')
		await field('Name').fill('boiler')
		await button('Write to sink').click()
		await field('Sink').selectOption('archive')
		await button('Create').click()
		await button('Backfill').click()
		await answer('Start backfill')
		await see('Done', main.locator('.backfill'))
		same((await main.locator('.backfill dd').allInnerTexts()).slice(1).map((text) => text.trim()), ['3,000', '30', '0'], 'matches, rows and failures')
		await go('sink/archive')
		await see('30 in total')
	})

	await step('a stream is created, changed, purged and deleted', async () => {
		await go('streams')
		await button('New stream').click()
		await submit('Create', { Name: 'yard', 'Topic filters': 'boiler/+' })
		await errorAt('Topic filters', /overlap/)
		await inspect('stream dialog')
		await answer('Create', { 'Topic filters': ' yard/+/gate\n\nshed/#\n', 'Maximum age': '30' })
		await row('yard/+/gate, shed/#').filter({ hasText: '30 days' }).waitFor()
		await go('topics/yard?tab=history')
		await link('yard/+/gate').click()
		await see('No messages have been recorded yet.')
		await publish('yard/<b>1/gate', '<img src=x onerror=alert(1)>')
		await region('Messages').getByText('<img src=x onerror=alert(1)>').waitFor()
		await see('The newest payloads contain no numbers.')
		await link('yard', main.locator('p')).click()
		await button('Edit').click()
		await answer('Save', { 'Maximum size': '2' })
		await see('Limit: 2 GB')
		await tile('Messages', '1')
		await button('Purge').click()
		await answer('Purge')
		await see('Deleted 1 message.')
		await see('No messages have been recorded yet.')
		await button('Delete').click()
		await answer('Delete')
		await row('boiler').waitFor()
		same(await row('yard').count(), 0, 'rows of the deleted stream')
	})
}
