// Runs one file of steps in a real browser.
//
//	node run.mjs BROWSER ADDRESS STEPS [ARGUMENT...]
import { open } from './session.mjs'

const [program, address, name, ...args] = process.argv.slice(2)
const { default: steps } = await import(`./steps/${name}.mjs`)
const session = await open(program, address)
await steps(session, ...args)
await session.browser.close()
process.exit(session.failed ? 1 : 0)
