import assert from 'node:assert/strict';
import { createClient } from '@lacewing-mqtt/sdk/lacewing/client';
import * as lacewing from '@lacewing-mqtt/sdk/lacewing';
import { world } from './world';

// check drives the Lacewing API with the generated client.
export async function check(): Promise<void> {
  const client = createClient({
    baseUrl: `${world.api}/api/lacewing/v1`,
    auth: ({ scheme }) => (scheme === 'basic' ? world.app : undefined),
  });

  const nodes = (await lacewing.listNodes({ client, throwOnError: true })).data;
  assert.ok(nodes.items[0]?.running);

  const missing = await lacewing.getClient({ client, path: { client_id: 'sdk/nobody' } });
  assert.equal(missing.response?.status, 404);

  const path = { name: 'sdk-typescript' };
  const options = { client, throwOnError: true } as const;
  await lacewing.putStream({ ...options, path, body: { filters: ['recorded/typescript/#'] } });
  await lacewing.publishMessage({ ...options, body: { topic: 'recorded/typescript/1', payload: '21.5', qos: 1 } });
  const page = (await lacewing.listStreamMessages({ ...options, path, query: { filter: 'recorded/+/#', wait: 5 } })).data;
  assert.deepEqual(page.items.map((m) => atob(m.payload)), ['21.5']);
  await lacewing.deleteStream({ ...options, path });
}
