import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, LacewingError } from '@lacewing-mqtt/sdk';

const client = new Client(process.env['LACEWING_API'] ?? 'http://127.0.0.1:8080', process.env['LACEWING_KEY'] ?? '');
const text = (payload: Uint8Array) => new TextDecoder().decode(payload);

function checkName(name: string) {
  if (!/^[^/+#]+$/.test(name)) throw new Error(`invalid name "${name}": it must not be empty or contain /, + or #`);
}

async function enroll(name: string, password: string) {
  checkName(name);
  await client.addDeviceUser({ name, password });
  console.log(`enrolled ${name}`);
}

async function retire(name: string) {
  checkName(name);
  const { pending_nodes } = await client.deleteDeviceUsers({ names: [name], end_sessions: true });
  if (pending_nodes.length > 0) throw new Error(`no response from ${pending_nodes.join(', ')}: retire ${name} again later`);
  await client.deleteRetained({ filter: `cp/${name}/#` });
  console.log(`retired ${name}`);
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
  const file = process.env['POSITION_FILE'] ?? 'readings.position';
  const position = existsSync(file) ? readFileSync(file, 'utf8') : undefined;
  for await (const reading of client.followStream('fleet', { filter: 'cp/+/up/reading', position })) {
    console.log(reading.offset, reading.topic, text(reading.payload));
    writeFileSync(`${file}.new`, reading.position);
    renameSync(`${file}.new`, file); // a crash cannot leave half a position
  }
}

const online = new Set<string>();

function setOnline(name: string, isOnline: boolean) {
  if (isOnline !== online.has(name)) console.log(`${name} ${isOnline ? 'connected' : 'disconnected'}`);
  if (isOnline) online.add(name);
  else online.delete(name);
}

async function listOnline(query: { name?: string } = {}) {
  const names = new Set<string>();
  for await (const user of client.iterDeviceUsers({ ...query, state: 'connected', limit: 1000 })) {
    if (user.connected) names.add(user.name);
  }
  return names;
}

async function followPresenceForAMinute() {
  const filter = 'presence/+';
  const { next_offset: offset = 0 } = await client.listStreamMessages('fleet', { filter, since: new Date().toISOString() });
  const listed = await listOnline();
  for (const name of new Set([...online, ...listed])) setOnline(name, listed.has(name));

  const stop = new AbortController();
  setTimeout(() => stop.abort(), 60_000);
  for await (const message of client.followStream('fleet', { filter, offset, signal: stop.signal, onGap: () => stop.abort() })) {
    const { clientid: name, online: hasConnected } = JSON.parse(text(message.payload));
    setOnline(name, hasConnected || (await listOnline({ name })).has(name));
  }
}

async function keepFollowing(follow: () => Promise<void>) {
  while (true) {
    try {
      await follow();
    } catch (error) {
      // The status is 404 from the deletion of the stream until it is created again.
      const isTemporary = error instanceof LacewingError && (error.status < 400 || error.status === 404 || error.status >= 500);
      if (!isTemporary || error.code === 'invalid_argument') throw error;
      console.error(`cannot follow the stream; retrying: ${error.message}`);
      await sleep(1000);
    }
  }
}

const [task, name = '', argument = ''] = process.argv.slice(2);
if (task === 'enroll') await enroll(name, argument);
else if (task === 'retire') await retire(name);
else if (task === 'command') await command(name, argument);
else if (task === 'state') await state();
else if (task === 'follow') await Promise.all([keepFollowing(followReadings), keepFollowing(followPresenceForAMinute)]);
else throw new Error('usage: enroll NAME PASSWORD | retire NAME | command NAME ACTION | state | follow');
