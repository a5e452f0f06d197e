// Prints the methods of sdk.Client: node generate.mjs DOCUMENT. They use the types and requests that oapi-codegen generates.
import { basename } from 'node:path';
import { camel, pascal, readDocument } from '../operations.mjs';

const goType = (schema) => (schema.$ref ? `lacewing.${basename(schema.$ref)}` : { string: 'string', integer: 'int' }[schema.type]);
const comment = (text) => text.replace(/(.{1,110})(?: |$)/gm, '$1\n').replace(/\n{3,}/g, '\n\n').trim().replace(/^/gm, '// ');

function method(op) {
  const name = pascal(op.id);
  const segments = op.segments.map((p) => [camel(p.name), goType(p.schema)]);
  const args = [...segments];
  if (op.query.length > 0) args.push(['params', `*lacewing.${name}Params`]);
  const values = ['c.server', ...args.map(([arg]) => arg)];
  if (op.isUpload) {
    args.push(['body', 'io.Reader']);
    values.push('"application/octet-stream"', 'body');
  } else if (op.body) {
    args.push(['body', goType(op.body.content['application/json'].schema)]);
    values.push('body');
  }
  if (op.headers.length > 0) args.push(['conditions', '...Condition']);
  const signature = ['ctx context.Context', ...args.map((arg) => arg.join(' '))].join(', ');

  let [results, finish] = ['error', 'discard'];
  if (op.result) [results, finish] = [`(*${goType(op.result)}, error)`, `decode[${goType(op.result)}]`];
  if (op.isDownload) [results, finish] = ['(io.ReadCloser, error)', 'stream'];
  const fields = ['request: request', 'err: err'];
  if (segments.length > 0) fields.push(`segments: []any{${segments.map(([arg]) => arg).join(', ')}}`);
  if (op.headers.length > 0) fields.push('conditions: conditions');
  if (op.awaitsReply) fields.push('wait: replyTimeout(body.Timeout)');
  const call = `
${comment(`${name}: ${op.text}`)}
func (c *Client) ${name}(${signature}) ${results} {
	request, err := lacewing.New${name}Request${op.isUpload ? 'WithBody' : ''}(${values.join(', ')})
	return ${finish}(c.send(ctx, call{${fields.join(', ')}}))
}
`;
  if (!op.iterator) return call;
  if (op.truncatesPayloads) fields.push('wholePayloads: true');
  const item = goType(op.iterator.item);
  return `${call}
// ${pascal(op.iterator.id)} iterates over the items of all pages of [Client.${name}]. It stops after an error.
func (c *Client) ${pascal(op.iterator.id)}(${signature}) iter.Seq2[${item}, error] {
	request, err := lacewing.New${name}Request(${values.join(', ')})
	return paginate[${item}](ctx, c, call{${fields.join(', ')}})
}
`;
}

console.log(`// Code generated from lacewing.yaml. DO NOT EDIT.

package sdk

import (
	"context"
	"io"
	"iter"

	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)
${readDocument(process.argv[2]).operations.map(method).join('')}`);
