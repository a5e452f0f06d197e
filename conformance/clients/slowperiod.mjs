// Subscribes with the defaults of MQTT.js, apart from a shorter keep-alive, and becomes slow in the middle of a backlog.
// It exits with 0 when it has handled all messages on its first connection. Arguments: URL, number of messages.
import mqtt from 'mqtt'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'

const total = Number(process.argv[3])
const client = await mqtt.connectAsync(process.argv[2], { clientId: 'worker', keepalive: 6 })
const backlogReady = once(process.stdin.resume(), 'end')
let handled = 0

client.on('close', () => {
  console.error(`disconnected after ${handled} of ${total} messages`)
  process.exit(1)
})
client.handleMessage = async (_, done) => {
  await backlogReady
  handled++
  if (handled > total / 2 && handled <= total / 2 + 700) await sleep(20)
  if (handled === total) process.exit(0)
  done()
}
await client.subscribeAsync('jobs', { qos: 1 })
