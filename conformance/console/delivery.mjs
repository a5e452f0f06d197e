// Checks what the console says about the delivery of rules, sinks and the web hook. delivery_test.go starts it with a node whose file
// has a web hook, a stream, the sink archive, which rejects the word "poison", and the sink down, which is unreachable.
//
//	node delivery.mjs BROWSER ADDRESS
import { open } from './session.mjs'
import delivery from './steps/delivery.mjs'

const [program, address] = process.argv.slice(2)
const session = await open(program, address)
await delivery(session)
await session.browser.close()
process.exit(session.failed ? 1 : 0)
