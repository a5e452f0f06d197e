// A server that fails on demand, and the cases with which each SDK is tested against it.
import { once } from 'node:events';
import { createServer } from 'node:http';

const json = { 'Content-Type': 'application/json', 'Retry-After': '0' };
const html = { 'Content-Type': 'text/html', 'Retry-After': '0' };
// Node.js 20 does not notice a chunked body that ends early on a connection that was to be closed anyway.
const file = { 'Content-Type': 'application/octet-stream', Connection: 'keep-alive' };
const steps = {
  ok: (response) => response.writeHead(200, json).end('{}'),
  busy: (response) => response.writeHead(503, json).end('{"code": "no_quorum", "message": "no leader"}'),
  denied: (response) => response.writeHead(403, json).end('{"code": "forbidden", "message": "wrong role"}'),
  proxy: (response) => response.writeHead(502, html).end('<h1>Bad Gateway</h1>'),
  page: (response) => response.writeHead(200, html).end('<h1>Welcome</h1>'),
  redirect: (response) => response.writeHead(302, { Location: response.req.url }).end(),
  drop: (response) => response.destroy(),
  hang: () => {},
  stall: (response) => response.writeHead(200, json).write('{'),
  cut: (response) => response.writeHead(200, file).write('part', () => response.destroy()),
};

// Each case has a kind of call, the server's responses to its attempts, and the expected code and status of the error.
const cases = [
  ['read', 'busy,proxy,ok', '', 0],
  ['read', 'drop,ok', '', 0],
  ['read', 'busy,busy,busy,ok', 'no_quorum', 503],
  ['read', 'denied,ok', 'forbidden', 403],
  ['read', 'hang,ok', 'timeout', 0],
  ['read', 'stall,ok', 'timeout', 0],
  ['write', 'busy,ok', 'no_quorum', 503],
  ['write', 'proxy,ok', 'http_error', 502],
  ['write', 'drop,ok', 'connection_failed', 0],
  ['write', 'redirect,ok', 'http_error', 302],
  ['write', 'page', 'invalid_response', 200],
  ['download', 'cut', 'connection_failed', 0],
];

// withFaults runs a test with the cases as JSON. Each case has a URL of its own.
export async function withFaults(test) {
  const scripts = cases.map(([, script]) => script.split(','));
  const server = createServer((request, response) => {
    const step = scripts[request.url.split('/')[1]].shift() ?? 'ok';
    response.setHeader('Connection', 'close'); // an HTTP library may itself repeat a request on a reused connection
    request.resume().on('end', () => steps[step](response));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${server.address().port}`;
  try {
    await test(JSON.stringify(cases.map(([call, script, code, status], i) => ({ url: `${url}/${i}`, call, script, code, status }))));
  } finally {
    server.closeAllConnections();
    server.close();
  }
}
