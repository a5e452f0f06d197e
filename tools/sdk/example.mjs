// Follows the guide "Build a back end" with the programs of examples/backend, which install.sh has compiled.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { createInterface } from 'node:readline';

const isReading = (line) => /^\d+ cp\//.test(line);

export async function followGuide(binary, root, programs) {
  const guide = readFileSync(join(root, 'docs', 'guides', 'backend.md'), 'utf8');
  const children = [];
  const scratch = mkdtempSync(join(tmpdir(), 'lacewing-guide-'));
  // start returns functions that read the next line of a program's output, and that end the program.
  function start(command, args, options) {
    const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'inherit'], timeout: 300_000, ...options });
    const exited = once(child, 'exit');
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const program = {
      // read skips the lines that do not pass a test.
      async read(test = () => true) {
        for (;;) {
          const { value, done } = await lines.next();
          if (done || test(value)) return value;
        }
      },
      async stop() {
        child.kill();
        await exited;
      },
    };
    children.push(program);
    return program;
  }
  try {
    const setup = join(root, 'examples', 'backend', 'setup.yaml');
    const broker = start(binary, ['ctl', 'dev', 'cluster', '--nodes=1', '--free-ports', '--json', `--apply=${setup}`, '--set=log.level=error']);
    const { nodes: [node], api_key, api_secret } = JSON.parse(await broker.read());
    const addKey = /lacewing ctl (apikeys add .*) \|/.exec(guide)[1].replaceAll("'", '').split(' ');
    const { secret } = JSON.parse(execFileSync(binary, ['ctl', '--data-dir', node.data_dir, '--json', ...addKey], { stdio: 'pipe' }));
    const env = { ...process.env, LACEWING_API: node.api_url, LACEWING_KEY: `fleet:${secret}`, MQTT_URL: `mqtt://${node.mqtt}` };
    env.POSITION_FILE = join(scratch, 'position');
    const run = (command) => start('node', command.replace('.mts', '.mjs').split(' '), { cwd: programs, env });
    const running = {};
    for (const [, command, output] of guide.matchAll(/^ {4}\$ npx tsx (.*?)(?: &)?\n((?: {4}[^$].*\n)+)/gm)) {
      running[command] = run(command);
      for (const line of output.trim().split(/\n +/)) {
        assert.equal(await running[command].read((got) => !isReading(got)), line, command);
      }
    }
    let follower = running['backend.mts follow'];
    assert.match(await follower.read(), /^\d+ cp\/cp[12]\/up\/reading {"amps":16}$/);
    await follower.read(); // so the position of the first one is stored
    await follower.stop();

    async function call(method, path, body) {
      const headers = { Authorization: `Basic ${btoa(`${api_key}:${api_secret}`)}` };
      const response = await fetch(`${node.api_url}/api/lacewing/v1/${path}`, { method, headers, body: JSON.stringify(body) });
      assert.ok(response.ok, `${method} ${path}: ${response.status}`);
      return response.json().catch(() => undefined); // a deletion has no body
    }
    const publish = (topic, payload) => call('POST', 'publish', { topic, payload, qos: 1 });
    const createStream = () => call('PUT', 'streams/fleet', { filters: ['cp/+/up/reading', 'presence/+'], max_size: '100KB' });
    const readPresence = () => follower.read((line) => !isReading(line));

    // A reading that arrives while the back end is stopped is not lost, even if the stream is created again.
    for (const payload of ['restarted', 'recreated']) {
      if (payload === 'recreated') await call('DELETE', 'streams/fleet');
      await createStream();
      await publish('cp/cp3/up/reading', payload);
      follower = run('backend.mts follow');
      assert.match(await follower.read((line) => line.includes('cp3')), new RegExp(payload));
      await follower.read(isReading);
      await follower.stop();
    }

    // A name with a wildcard deletes nothing.
    for (const task of ['enroll', 'retire']) {
      assert.match(spawnSync('node', ['backend.mjs', task, '+', 'secret'], { cwd: programs, env, encoding: 'utf8' }).stderr, /invalid name/);
    }
    assert.equal(await run('backend.mts state').read(), 'cp/cp1/up/status available');

    // The back end and the guide's loop of requests survive the time in which the stream does not exist.
    const followers = [`exec node backend.mjs follow`, /^ {4}position=\n.*?^ {4}done$/ms.exec(guide)[0]].map((script) =>
      start('bash', ['-c', `exec 2>&1; ${script}`], { cwd: programs, env }),
    );
    for (const f of followers) await f.read((line) => /^\d+ cp\/cp[12]/.test(line));
    await call('DELETE', 'streams/fleet');
    for (const f of followers) assert.ok(await f.read((line) => /cannot follow|error: 404/.test(line)));
    await createStream();
    await publish('cp/cp3/up/reading', 'while running');
    for (const f of followers) {
      assert.ok(await f.read((line) => line.endsWith('while running')));
      await f.stop();
    }

    // Readings push all presence messages out of the stream, as they do after some days.
    await publish('presence/cp3', '{"clientid": "cp3", "online": false}');
    while ((await call('GET', 'streams/fleet/messages?filter=presence/%2B')).items.length > 0) await publish('cp/cp3/up/reading', 'x'.repeat(10_000));
    follower = run('backend.mts follow');
    assert.deepEqual([await readPresence(), await readPresence()], ['cp1 connected', 'cp2 connected']);
    await publish('presence/cp2', '{"clientid": "cp2", "online": false}'); // the late end of an earlier connection
    await running['charger.mts cp1 secret-1 5'].stop();
    assert.equal(await readPresence(), 'cp1 disconnected');
    assert.equal(await run('backend.mts enroll cp3 secret-3').read(), 'enrolled cp3'); // the guide has retired it
    run('charger.mts cp3 secret-3');
    assert.equal(await readPresence(), 'cp3 connected');
    console.log('back end guide: ok');
  } finally {
    for (const child of children.reverse()) await child.stop();
    rmSync(scratch, { recursive: true });
  }
}

// runJob runs the CI job of the guide "Testing against Lacewing". The contract tool must be beside the broker's binary.
export function runJob(binary, root, programs) {
  const example = join(root, 'examples', 'backend');
  const script = readFileSync(join(example, 'ci.sh'), 'utf8').replace(/--import tsx (\w+)\.mts/g, '$1.mjs');
  copyFileSync(join(example, 'setup.yaml'), join(programs, 'setup.yaml'));
  const before = readdirSync(programs);
  const scratch = mkdtempSync(join(tmpdir(), 'job-'));
  const env = { ...process.env, PATH: dirname(binary) + delimiter + process.env.PATH, TMPDIR: scratch };
  try {
    // This returns only when no process has the script's standard error open any more.
    const output = execFileSync('bash', ['-c', script], { cwd: programs, env, stdio: 'pipe', encoding: 'utf8', timeout: 300_000 });
    assert.match(output, /All tests have passed/);
    assert.deepEqual([readdirSync(scratch), readdirSync(programs)], [[], before]);
    console.log('CI job: ok');
  } finally {
    rmSync(scratch, { recursive: true });
  }
}
