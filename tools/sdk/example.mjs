// Follows the guide "Build a back end" with the programs of examples/backend, which install.sh has compiled.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

export async function followGuide(binary, root, programs) {
  const guide = readFileSync(join(root, 'docs', 'guides', 'backend.md'), 'utf8');
  const children = [];
  // start returns a function that reads the next line of a program's output.
  function start(command, args, options) {
    const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'inherit'], timeout: 300_000, ...options });
    children.push([child, once(child, 'exit')]);
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return async () => (await lines.next()).value;
  }
  try {
    const setup = join(root, 'examples', 'backend', 'setup.yaml');
    const broker = start(binary, ['ctl', 'dev', 'cluster', '--nodes=1', '--free-ports', '--json', `--apply=${setup}`, '--set=log.level=error']);
    const [node] = JSON.parse(await broker()).nodes;
    const addKey = /lacewing ctl (apikeys add .*) \|/.exec(guide)[1].replaceAll("'", '').split(' ');
    const { secret } = JSON.parse(execFileSync(binary, ['ctl', '--data-dir', node.data_dir, '--json', ...addKey], { stdio: 'pipe' }));
    const env = { ...process.env, LACEWING_API: node.api_url, LACEWING_KEY: `fleet:${secret}`, MQTT_URL: `mqtt://${node.mqtt}` };
    let readLine;
    for (const [, command, output] of guide.matchAll(/^ {4}\$ npx tsx (.*?)(?: &)?\n((?: {4}[^$].*\n)+)/gm)) {
      readLine = start('node', command.replace('.mts', '.mjs').split(' '), { cwd: programs, env });
      for (const line of output.trim().split(/\n +/)) {
        let got = await readLine();
        while (/^\d+ cp\//.test(got)) got = await readLine(); // a reading
        assert.equal(got, line, command);
      }
    }
    assert.match(await readLine(), /^\d+ cp\/cp[12]\/up\/reading {"amps":16}$/);
    console.log('back end guide: ok');
  } finally {
    for (const [child, exited] of children.reverse()) {
      child.kill();
      await exited;
    }
  }
}
