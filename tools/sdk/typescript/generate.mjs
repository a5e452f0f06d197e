// Prints the methods of Client: node generate.mjs DOCUMENT. They use the types that openapi-ts generates.
import { basename } from 'node:path';
import { camel, readDocument } from '../operations.mjs';

const { operations, resolve } = readDocument(process.argv[2]);
const comment = (text) => `/** ${text.replaceAll('*/', '*\\/')} */`;

function type(schema) {
  if (schema.$ref) return `models.${basename(schema.$ref)}`;
  if (schema.enum) return schema.enum.map((value) => JSON.stringify(value)).join(' | ');
  if (schema.items) return `Array<${type(schema.items)}>`;
  if (schema.format === 'date-time') return 'Date | string';
  return schema.type === 'integer' ? 'number' : schema.type;
}

function option(p) {
  const name = p.in === 'header' ? camel(p.name) : p.name;
  const text = p.description ?? resolve(p.schema).description;
  return `${text ? `\n    ${comment(text)}` : ''}\n    ${name}${p.required ? '' : '?'}: ${type(p.schema)};`;
}

function method(op) {
  const args = op.segments.map((p) => `${camel(p.name)}: ${type(p.schema)}`);
  if (op.body) args.push(`body: ${op.isUpload ? 'Uint8Array | Blob | string' : type(op.body.content['application/json'].schema)}`);
  const options = [...op.query, ...op.headers];
  const own = options.length > 0 ? ` & {${options.map(option).join('')}\n  }` : '';
  args.push(`options${options.some((p) => p.required) ? '' : '?'}: CallOptions${own}`);

  const path = op.path.replace(/{(.*?)}/g, (_, key) => `\${segment(${camel(key)})}`);
  const fields = [`method: '${op.method}'`, `path: \`${path}\``, 'options'];
  if (op.body) fields.push(op.isUpload ? 'file: body' : 'body');
  if (op.awaitsReply) fields.push('wait: body?.timeout ?? defaultReplyTimeout');
  if (op.binary.length > 0) fields.push(`binary: ${JSON.stringify(op.binary)}`);
  const decoded = (schema) => (op.binary.length > 0 ? `WithBytes<${type(schema)}>` : type(schema));
  let [result, send] = ['void', 'execute'];
  if (op.result) [result, send] = [decoded(op.result), 'call'];
  if (op.isDownload) [result, send] = ['AsyncIterable<Uint8Array>', 'download'];
  const call = `
  ${comment(op.text)}
  async ${camel(op.id)}(${args.join(', ')}): Promise<${result}> {
    return this.${send}({ ${fields.join(', ')} });
  }
`;
  if (!op.iterator) return call;
  if (op.truncatesPayloads) fields[fields.indexOf('options')] = 'options: { ...options, max_payload: options?.max_payload ?? 0 }';
  const item = decoded(op.iterator.item);
  return `${call}
  /** Iterate over the items of all pages of {@link ${camel(op.id)}}. */
  async *${camel(op.iterator.id)}(${args.join(', ')}): AsyncGenerator<${item}> {
    yield* this.paginate<${item}>({ ${fields.join(', ')} });
  }
`;
}

console.log(`// Generated from lacewing.yaml. Do not edit.
import { BaseClient, defaultReplyTimeout, segment, type CallOptions, type WithBytes } from './base';
import type * as models from './lacewing';

export class Operations extends BaseClient {${operations.map(method).join('')}}`);
