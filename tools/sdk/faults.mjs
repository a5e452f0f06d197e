// A server that fails on demand, and the cases with which each SDK is tested against it.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createTLSServer } from 'node:tls';

const json = { 'Content-Type': 'application/json', 'Retry-After': '0' };
const html = { 'Content-Type': 'text/html', 'Retry-After': '0' };
const file = { 'Content-Type': 'application/octet-stream' };

// feed returns a step that responds with one message of a stream, skip offsets after the requested one.
const feed = (skip, fields = () => ({})) => (response) => {
  const from = Math.max(Number(new URL(response.req.url, 'http://host').searchParams.get('offset')), 1);
  const page = { items: [{ offset: from + skip, payload: '' }], next_offset: from + skip + 1, stream_id: 'old', removed_offset: 0 };
  response.writeHead(200, json).end(JSON.stringify({ ...page, ...fields(from) }));
};

const steps = {
  feed: feed(0),
  trimmed: feed(2, (from) => ({ removed_offset: from + 1 })),
  holed: feed(1, (from) => ({ gaps: [from] })),
  renewed: feed(0, () => ({ stream_id: 'new' })),
  restored: feed(0, () => ({ stream_id: 'new', resume_offset: 7 })),
  beyond: feed(0, () => ({ items: [], resume_offset: 3 })),
  stopping: (response) => response.writeHead(503, json).end('{"code": "stopping", "message": "the node is stopping"}'),
  unanswered: (response) => response.writeHead(424, json).end('{"code": "no_reply", "message": "no reply"}'),
  slow: (response) => setTimeout(() => response.writeHead(424, json).end('{"code": "no_reply", "message": "no reply"}'), 300),
  ok: (response) => response.writeHead(200, json).end('{}'),
  null: (response) => response.writeHead(200, json).end('null'),
  cached: (response) => response.writeHead(200, json).end('{"items": [{}], "next": "2"}'),
  // An iterator that does not repeat this request fails, because the body is not a page.
  silent: (response) => response.writeHead(200, { ...json, 'X-Cluster-Partial': 'b@host' }).end('{}'),
  down: (response) => response.writeHead(200, { 'Content-Type': 'application/json', 'X-Cluster-Partial': 'b@host' }).end('{"items": []}'),
  absent: (response) => response.writeHead(200, json).end('{"code": 112}'),
  busy: (response) => response.writeHead(503, json).end('{"code": "no_quorum", "message": "no leader"}'),
  overloaded: (response) => response.writeHead(503, json).end('{"code": "overloaded", "message": "too many requests"}'),
  denied: (response) => response.writeHead(403, json).end('{"code": "forbidden", "message": "wrong role"}'),
  proxy: (response) => response.writeHead(502, html).end('<h1>Bad Gateway</h1>'),
  page: (response) => response.writeHead(200, html).end('<h1>Welcome</h1>'),
  redirect: (response) => response.writeHead(302, { Location: response.req.url }).end(),
  drop: (response) => response.destroy(),
  hang: () => {},
  stall: (response) => response.writeHead(200, json).write('{'),
  cut: (response) => response.writeHead(200, file).write('part', () => response.destroy()),
};

// Each case has a kind of call, the server's responses to its attempts, and the error's code, status and start of message. A
// follower starts at offset 1, and its case ends with the offsets and gaps that it must see. The timeout of a request's client is 0.1 s.
const cases = [
  ['read', 'busy,proxy,ok', '', 0],
  ['read', 'drop,ok', '', 0],
  ['read', 'busy,busy,busy,ok', 'no_quorum', 503],
  ['read', 'denied,ok', 'forbidden', 403],
  ['read', 'hang,ok', 'timeout', 0],
  ['read', 'stall,ok', 'timeout', 0],
  ['write', 'busy,ok', 'no_quorum', 503],
  ['write', 'overloaded,overloaded,ok', '', 0],
  ['write', 'stopping,stopping,ok', '', 0],
  ['request', 'stopping,overloaded,unanswered', 'no_reply', 424],
  ['request', 'busy,ok', 'no_quorum', 503],
  ['request', 'drop,ok', 'connection_failed', 0],
  ['request', 'slow', 'no_reply', 424],
  ['follow', 'feed,drop,busy,stopping,proxy,overloaded,feed,denied', 'forbidden', 403, '', '1 2'],
  ['follow', 'feed,trimmed,holed,renewed,renewed,denied', 'forbidden', 403, '', '1 removed 4 lost 6 replaced 1'],
  ['follow', 'feed,restored,renewed,denied', 'forbidden', 403, '', '1 replaced 7'],
  ['follow', 'beyond,feed,denied', 'forbidden', 403, '', 'replaced 3'],
  ['follow', 'page', 'invalid_response', 200],
  ['write', 'proxy,ok', 'http_error', 502, 'Bad Gateway'],
  ['write', 'drop,ok', 'connection_failed', 0],
  ['write', 'redirect,ok', 'http_error', 302, 'the server redirects to /'],
  ['write', 'absent', '112', 200, 'the client is not connected'],
  ['write', 'untrusted', 'unreachable', 0],
  ['write', 'page', 'invalid_response', 200],
  ['iterate', 'ok', 'invalid_response', 200, 'the response is not a page'],
  ['iterate', 'null', 'invalid_response', 200],
  ['iterate', 'cached,cached', 'invalid_response', 200, 'the same page'],
  ['iterate', 'silent,silent,silent,down', '', 0],
  ['iterate', Array(31).fill('silent').join(), 'unavailable', 200, 'no response from b@host'],
  ['download', 'cut', 'connection_failed', 0],
];

const certificateArgs = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=untrusted';
const selfSigned = execFileSync('openssl', certificateArgs.split(' '), { stdio: 'pipe' });

// withFaults runs a test with the cases as JSON. Each case has a URL of its own.
export async function withFaults(test) {
  const scripts = cases.map(([, script]) => script.split(','));
  const server = createServer((request, response) => {
    const step = scripts[request.url.split('/')[1]].shift() ?? 'ok';
    response.setHeader('Connection', 'close'); // an HTTP library may itself repeat a request on a reused connection
    request.resume().on('end', () => steps[step](response));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const untrusted = createTLSServer({ key: selfSigned, cert: selfSigned }, (socket) => socket.destroy());
  await once(untrusted.listen(0, '127.0.0.1'), 'listening');
  const faults = cases.map(([call, script, code, status, message = '', trace = ''], i) => {
    const url = script === 'untrusted' ? `https://127.0.0.1:${untrusted.address().port}` : `http://127.0.0.1:${server.address().port}/${i}`;
    return { url, call, script, code, status, message, trace };
  });
  try {
    await test(JSON.stringify(faults));
  } finally {
    server.closeAllConnections();
    server.close();
    untrusted.close();
  }
}
