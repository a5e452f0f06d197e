// Checks the console's form for listeners. listeners_test.go starts it with a cluster, two free addresses and a directory
// with certificates.
//
//	node listeners.mjs BROWSER ADDRESS TCP_ADDRESS TLS_ADDRESS CERTIFICATES
import { open } from './session.mjs'
import listeners from './steps/listeners.mjs'

const [program, address, tcpAddress, tlsAddress, certificates] = process.argv.slice(2)
const session = await open(program, address)
await listeners({ ...session, tcpAddress, tlsAddress, certificates })
await session.browser.close()
process.exit(session.failed ? 1 : 0)
