// Checks that the documents work with a generator that the SDKs do not use.
import { mkdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const require = createRequire(import.meta.url);
const { generateSource } = require('oazapfts');
const ts = require('typescript');

// compileClients generates a client from each document that a node serves, and throws unless they all compile.
export async function compileClients(url, directory) {
  mkdirSync(directory, { recursive: true });
  const files = [];
  for (const name of ['v2', 'v3', 'v3-code', 'v4', 'v5', 'lacewing', 'node']) {
    const response = await fetch(`${url}/api-docs/${name}.json`);
    const file = join(directory, `${name}.ts`);
    writeFileSync(file, await generateSource(await response.json()));
    files.push(file);
  }
  const options = { strict: true, skipLibCheck: true, types: [], target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.Preserve };
  const host = ts.createCompilerHost(options);
  const errors = ts.getPreEmitDiagnostics(ts.createProgram(files, options, host));
  if (errors.length > 0) throw new Error(ts.formatDiagnostics(errors, host));
}
