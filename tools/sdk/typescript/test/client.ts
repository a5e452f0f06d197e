import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { Client, LacewingError } from '@lacewing-mqtt/sdk';
import { getNode, mqttPublish } from '@lacewing-mqtt/sdk/v3';
import { world } from './world';

async function wantError(call: Promise<unknown>, code: string, status: number, prefix = ''): Promise<void> {
  await assert.rejects(call, LacewingError);
  await assert.rejects(call, { code, status, message: new RegExp(`^${prefix || '.'}`) });
}

async function checkErrors(): Promise<void> {
  const client = new Client(`${world.api}/api/lacewing/v1/`, `${world.app}\n`);
  assert.throws(() => new Client('localhost:8080', world.app), LacewingError);
  await wantError(new Client(world.api, '').publish('a', ''), 'unauthorized', 401);
  await wantError(client.publish('a/#', ''), 'invalid_request', 400);
  await wantError(client.publish('a', { temp: 1 } as never), 'invalid_argument', 0);
  await wantError(client.getClient('sdk/ü ?#%'), 'not_found', 404);
  await wantError(client.getTenant(''), 'invalid_argument', 0);
  await wantError(client.getTenant('\ud800'), 'invalid_argument', 0);
  await wantError(client.deleteTenant('absent', { if_match: '"old"' } as never), 'invalid_argument', 0);
  await wantError(client.cancelBackfill('.'), 'invalid_argument', 0);
  await wantError(getNode({ client: client.v3, path: { node: '' } }), 'invalid_argument', 0);
  await wantError(mqttPublish({ client: client.v3, body: { topic: 'a/#' } }), '115', 200);
  await wantError(client.listNodes({ signal: AbortSignal.abort() }), 'canceled', 0);
}

async function checkStream(): Promise<void> {
  const name = 'client-typescript';
  const client = new Client(world.api, world.app);
  const stream = await client.putStream(name, { filters: [name] }, { ifNoneMatch: '*' });
  for (const payload of [Buffer.of(0, 0xff), '', 'ü'.repeat(40_000)]) {
    await client.publish(name, payload, { qos: 1 });
  }
  await client.listStreamMessages(name, { offset: 3, wait: 5 });
  const got: number[][] = [];
  for await (const message of client.iterStreamMessages(name, { limit: 2, since: new Date(2020, 0) })) {
    got.push([...message.payload]);
  }
  assert.deepEqual(got, [[0, 0xff], [], Array(40_000).fill([0xc3, 0xbc]).flat()]);
  assert.match(await text(await client.exportStream(name)), /^(.+\n){3}$/);
  await wantError(client.deleteStream(name, { ifMatch: '"old"' }), 'precondition_failed', 412);
  await client.deleteStream(name, { ifMatch: stream.etag });
}

async function checkParallelPublishes(): Promise<void> {
  const name = 'parallel-typescript';
  const client = new Client(world.api, world.app);
  await client.putStream(name, { filters: [name] });
  const properties = { correlation_data: Uint8Array.of(0, 0xff), user_properties: [{ key: 'k', value: '2' }, { key: 'k', value: '1' }] };
  const sent = Array.from({ length: 1000 }, (_, i) => String(i));
  await Promise.all(sent.map((payload) => client.publish(name, payload, { qos: 1, properties })));
  const last = await client.listStreamMessages(name, { offset: sent.length, wait: 5 });
  await client.publish('reply', '', { properties: last.items[0]!.properties! });
  const got: string[] = [];
  for await (const message of client.iterStreamMessages(name)) {
    assert.deepEqual(message.properties, properties);
    got.push(Buffer.from(message.payload).toString());
  }
  assert.deepEqual(got.sort(), sent.sort());
  await client.deleteStream(name);
}

// A follower of a stream plays the device.
async function checkRequestAndFollow(): Promise<void> {
  const name = 'follow-typescript';
  const client = new Client(world.api, world.app);
  await wantError(client.request(name, '', { reply_topic: 'reply' }), 'no_subscribers', 409);
  await client.putStream(name, { filters: [name] });
  await client.publish(name, 'old', { qos: 1 });
  const stop = new AbortController();
  const device = (async () => {
    for await (const { payload, properties } of client.followStream(name, { signal: stop.signal })) {
      await client.publish(properties!.response_topic!, payload, { properties: { correlation_data: properties!.correlation_data! } });
    }
  })();
  let reply;
  while (!reply) { // until the follower has found the end
    reply = await client.request(name, Uint8Array.of(0, 0xff), { reply_topic: 'reply', timeout: 1 }).catch((error) => assert.equal(error.code, 'no_reply'));
  }
  assert.deepEqual([...reply.payload], [0, 0xff]);
  stop.abort();
  await device;
  await client.deleteStream(name);
}

async function checkResume(): Promise<void> {
  const name = 'resume-typescript';
  const client = new Client(world.api, world.app);
  async function fill(...payloads: string[]): Promise<void> {
    await client.putStream(name, { filters: [name] });
    for (const payload of payloads) await client.publish(name, payload, { qos: 1 });
  }
  // first checks the gaps and the first message of a follower, and returns its position.
  async function first(options: { position?: string; offset?: number }, want: string): Promise<string> {
    const got: string[] = [];
    const { value } = await client.followStream(name, { ...options, signal: AbortSignal.timeout(30_000), onGap: (gap) => got.push(gap.reason) }).next();
    assert.equal([...got, new TextDecoder().decode(value?.payload)].join(' '), want);
    return value.position;
  }
  await fill('a', 'b');
  const position = await first({ offset: 0 }, 'a');
  await first({ position, offset: 0 }, 'b');
  await client.deleteStream(name);
  await fill('c', 'd', 'e');
  await first({ position }, 'replaced c');
  await first({ offset: 2 ** 32 }, 'replaced c');
  await first({ offset: 2 }, 'd');
  await wantError(first({ position: '2' }, ''), 'invalid_argument', 0);
  await client.deleteStream(name);
}

async function checkPlatforms(): Promise<void> {
  const using = (fetch: () => Promise<Response>) => new Client(world.api, world.app, { fetch, retries: 0 });
  const failWith = (cause: object) => using(() => Promise.reject({ cause })).publish('a', '');
  const noRoute = { code: 'EHOSTUNREACH', syscall: 'connect' };
  await wantError(failWith(noRoute), 'unreachable', 0);
  await wantError(failWith({ code: noRoute.code, errors: [noRoute, noRoute] }), 'unreachable', 0);
  await wantError(failWith({ ...noRoute, syscall: 'read' }), 'connection_failed', 0);

  const inSafari = new Response('backup', { headers: { 'Content-Type': 'application/octet-stream' } });
  Object.defineProperty(inSafari.body, Symbol.asyncIterator, { value: undefined });
  assert.equal(await text(await using(async () => inSafari).createBackup()), 'backup');
}

async function checkUploadAndWarning(): Promise<void> {
  const warnings: string[] = [];
  const client = new Client(world.api, world.app, { onWarning: (message) => warnings.push(message) });
  assert.equal((await client.importDeviceUsers('username,password\npump,secret\n', { dry_run: true })).total, 1);
  await client.listNodes({ color: 'red' } as never);
  assert.match(warnings.join(), /color/);
}

async function checkFaults(): Promise<void> {
  type Fault = { url: string; call: 'read' | 'write' | 'request' | 'iterate' | 'follow' | 'download'; code: string; status: number; message: string; trace: string };
  for (const fault of JSON.parse(process.env['SDK_FAULTS']!) as Fault[]) {
    const client = new Client(fault.url, world.app, { timeout: fault.code === 'timeout' || fault.call === 'request' ? 100 : 60_000, onWarning() {} });
    const trace: unknown[] = [];
    const calls = {
      read: () => client.listNodes(),
      write: () => client.publish('a', ''),
      iterate: () => Readable.from(client.iterStreamMessages('s')).toArray(),
      request: () => client.request('a', '', { reply_topic: 'b' }),
      async follow() {
        for await (const message of client.followStream('s', { offset: 1, onGap: (gap) => trace.push(gap.reason) })) {
          trace.push(message.offset);
        }
      },
      download: async () => text(await client.createBackup()),
    };
    const call = calls[fault.call]();
    await (fault.code ? wantError(call, fault.code, fault.status, fault.message) : call);
    assert.equal(trace.join(' '), fault.trace);
  }
}

// check tests the handwritten client.
export async function check(): Promise<void> {
  await checkErrors();
  await checkStream();
  await checkParallelPublishes();
  await checkRequestAndFollow();
  await checkResume();
  await checkPlatforms();
  await checkUploadAndWarning();
  await checkFaults();
}
