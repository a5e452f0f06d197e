// Checks that the console's forms store what they show. forms_test.go starts it with a cluster, PostgreSQL and an HTTP endpoint.
//
//	node forms.mjs BROWSER ADDRESS DATABASE ENDPOINT
import { open } from './session.mjs'
import forms from './steps/forms.mjs'

const [program, address, database, endpoint] = process.argv.slice(2)
const session = await open(program, address)
await forms({ ...session, database, endpoint })
await session.browser.close()
process.exit(session.failed ? 1 : 0)
