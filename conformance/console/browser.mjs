// Uses the console in a real browser. console_test.go starts it with a cluster behind a load balancer, a remote broker
// for bridges, and an HTTP endpoint for the web hook and sinks.
//
//	node browser.mjs BROWSER ADDRESS REMOTE_BROKER ENDPOINT
import { open } from './session.mjs'
import access from './steps/access.mjs'
import cluster from './steps/cluster.mjs'
import exact from './steps/exact.mjs'
import firstRun from './steps/first-run.mjs'
import integration from './steps/integration.mjs'
import looks from './steps/looks.mjs'
import roles from './steps/roles.mjs'
import rules from './steps/rules.mjs'
import streams from './steps/streams.mjs'
import traffic from './steps/traffic.mjs'

const [program, address, remote, endpoint] = process.argv.slice(2)
const session = await open(program, address)
for (const steps of [firstRun, traffic, integration, rules, streams, looks, cluster, roles, access, exact]) await steps({ ...session, remote, endpoint })
await session.browser.close()
process.exit(session.failed ? 1 : 0)
