// Runs the tests that install.sh has prepared: against the node that LACEWING_API names, or else against one new node per
// v3 dialect. The new nodes are built from this tree and use free ports and a temporary data directory.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { followGuide, runJob } from './example.mjs';
import { withFaults } from './faults.mjs';
import { compileClients } from './other-generator.mjs';

const here = dirname(fileURLToPath(import.meta.url));
const root = join(here, '..', '..');
const application = { id: 'sdk', secret: 'sdk-secret-of-this-run' };

// must runs a command and throws if it fails.
async function must(command, args, options) {
  const [status] = await once(spawn(command, args, { stdio: 'inherit', timeout: 300_000, ...options }), 'exit');
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: exit ${status}`);
}

// start runs a node and resolves with its addresses, which it logs.
function start(binary, dataDir, dialect) {
  const off = ['listener.tcp.internal', 'listener.ssl.external', 'listener.ws.external', 'listener.wss.external'];
  const free = ['listener.tcp.external', 'management.listener.http', 'dashboard.listener.http', 'cluster.listen'];
  const settings = [
    ...off.map((key) => `${key}=off`),
    ...free.map((key) => `${key}=127.0.0.1:0`),
    `management.bootstrap_app.id=${application.id}`,
    `management.bootstrap_app.secret=${application.secret}`,
    `management.v3_dialect=${dialect}`,
    'log.format=json',
  ];
  const child = spawn(binary, ['--data-dir', dataDir, ...settings.flatMap((s) => ['--set', s])], { stdio: ['ignore', 'pipe', 'inherit'] });
  return new Promise((resolve, reject) => {
    let log = '';
    const found = {};
    const late = setTimeout(() => reject(new Error(`the node does not say where it listens:\n${log}`)), 30_000);
    child.on('exit', (code) => reject(new Error(`the node ended with ${code}:\n${log}`)));
    child.stdout.on('data', (chunk) => {
      log += chunk;
      for (const line of log.split('\n').slice(0, -1)) {
        const entry = JSON.parse(line);
        if (entry.msg === 'listening') found[entry.listener] = entry.address;
      }
      const api = found['http management'];
      const dashboard = found['http dashboard'];
      if (api && dashboard) {
        clearTimeout(late);
        resolve({ child, api: `http://${api}`, dashboard: `http://${dashboard}` });
      }
    });
  });
}

function stop(child) {
  return new Promise((resolve) => {
    child.removeAllListeners('exit');
    child.on('exit', resolve);
    child.kill('SIGTERM');
    setTimeout(() => child.kill('SIGKILL'), 20_000).unref();
  });
}

// test runs the tests of each language, and the first example of its README.
async function test(env) {
  const commands = [
    ['node', 'typescript/main.js'],
    ['node', 'typescript/example.mjs'],
    ['python3', 'python/test_sdk.py'],
    ['python3', 'python/example.py'],
    ['go/sdk.test', ...(env.LACEWING_DIALECT === 'code' ? ['-test.skip=V3'] : [])],
    ['go/example/example'],
  ];
  const cwd = join(here, 'build', 'try');
  for (const [command, ...args] of commands) {
    await withFaults((faults) => must(command, args, { cwd, env: { ...env, LACEWING_KEY: env.LACEWING_APP, SDK_FAULTS: faults } }));
  }
}

if (process.env.LACEWING_API) {
  await test(process.env);
} else {
  const scratch = mkdtempSync(join(tmpdir(), 'lacewing-sdk-'));
  try {
    const binary = join(scratch, 'lacewing');
    const example = join(scratch, 'apiclient');
    await must('go', ['build', '-ldflags=-s -w', '-o', binary, '.'], { cwd: root });
    await must('go', ['build', '-ldflags=-s -w', '-o', example, './examples/apiclient'], { cwd: root });
    await must('go', ['build', '-ldflags=-s -w', '-o', join(scratch, 'contract'), './tools/contract'], { cwd: root });
    const programs = join(here, 'build', 'try', 'typescript');
    await followGuide(binary, root, programs);
    runJob(binary, root, programs);
    for (const dialect of ['items', 'code']) {
      const node = await start(binary, join(scratch, dialect), dialect);
      try {
        const env = {
          ...process.env,
          LACEWING_API: node.api,
          LACEWING_DASHBOARD: node.dashboard,
          LACEWING_USER: 'admin:public',
          LACEWING_APP: `${application.id}:${application.secret}`,
          LACEWING_SECRET: application.secret,
          LACEWING_DIALECT: dialect,
        };
        await test(env);
        if (dialect === 'items') await must(example, ['-url', node.api, '-app', application.id], { env });
        // The clients of other generators take minutes to compile, so they are checked daily.
        if (!process.env.MERGE_CHECK) {
          await must(join(here, 'generators', 'check.sh'), [], { env, timeout: 900_000 });
          if (dialect === 'items') await compileClients(node.api, join(here, 'build', 'other'));
        }
      } finally {
        await stop(node.child);
      }
    }
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
