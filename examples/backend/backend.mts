import { randomUUID } from 'node:crypto';
import { Client, LacewingError } from '@lacewing-mqtt/sdk';

const client = new Client(process.env['LACEWING_API'] ?? 'http://127.0.0.1:8080', process.env['LACEWING_KEY'] ?? '');
const text = (payload: Uint8Array) => new TextDecoder().decode(payload);

async function enroll(name: string, password: string) {
  await client.addDeviceUser({ name, password });
  console.log(`enrolled ${name}`);
}

async function command(name: string, action: string) {
  const id = randomUUID();
  try {
    const reply = await client.request(`cp/${name}/cmd`, JSON.stringify({ id, action }), {
      reply_topic: `cp/${name}/up/reply`,
      reply_filter: 'cp/+/up/reply', // all requests share one subscription
      reply_contains: id, // for MQTT 3, which has no correlation data
      timeout: 5,
    });
    console.log(`${reply.from}: ${JSON.parse(text(reply.payload)).result}`);
  } catch (error) {
    if (!(error instanceof LacewingError && ['no_subscribers', 'no_reply'].includes(error.code))) throw error;
    console.log(`${name}: ${error.code}`);
  }
}

async function state() {
  for await (const status of client.iterRetainedMessages({ filter: 'cp/+/up/status', limit: 1000 })) {
    console.log(status.topic, text(status.payload));
  }
  for await (const user of client.iterDeviceUsers({ state: 'offline', limit: 1000 })) {
    console.log(`${user.name} is offline`);
  }
}

async function followReadings() {
  for await (const reading of client.followStream('fleet', { filter: 'cp/+/up/reading' })) {
    console.log(reading.offset, reading.topic, text(reading.payload));
  }
}

async function followPresence() {
  const latest = new Map<string, { online: boolean; connection: number }>();
  for await (const message of client.followStream('fleet', { filter: 'presence/+', offset: 0 })) {
    const { clientid, online, connection } = JSON.parse(text(message.payload));
    const known = latest.get(clientid);
    const isNews = !known || connection > known.connection || (connection === known.connection && known.online && !online);
    if (isNews) {
      latest.set(clientid, { online, connection });
      console.log(`${clientid} ${online ? 'connected' : 'disconnected'}`);
    }
  }
}

const [task, name = '', argument = ''] = process.argv.slice(2);
if (task === 'enroll') await enroll(name, argument);
else if (task === 'command') await command(name, argument);
else if (task === 'state') await state();
else if (task === 'follow') await Promise.all([followReadings(), followPresence()]);
else throw new Error('usage: enroll NAME PASSWORD | command NAME ACTION | state | follow');
