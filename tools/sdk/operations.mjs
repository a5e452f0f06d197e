// Reads the operations of an OpenAPI document for the generators of the three languages.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { load } from 'js-yaml';

export const pascal = (name) => name.replace(/(?:^|[^a-z0-9]+)(.)/gi, (_, first) => first.toUpperCase());
export const camel = (name) => pascal(name).replace(/^./, (first) => first.toLowerCase());

export function readDocument(file) {
  const doc = load(readFileSync(file, 'utf8'));
  const resolve = (x) => (x?.$ref ? resolve(x.$ref.split('/').slice(1).reduce((at, key) => at[key], doc)) : x);

  // binaryFields returns the paths of the fields that are in Base64. A path has no step for an array.
  function binaryFields(reference, path) {
    const schema = resolve(reference);
    if (schema.format === 'byte') return [path];
    if (schema.items) return binaryFields(schema.items, path);
    if (schema.allOf) return schema.allOf.flatMap((part) => binaryFields(part, path));
    return Object.entries(schema.properties ?? {}).flatMap(([key, field]) => binaryFields(field, [...path, key]));
  }

  function describe(path, verb, operation) {
    const id = operation.operationId;
    const parameters = [...(doc.paths[path].parameters ?? []), ...(operation.parameters ?? [])].map(resolve);
    for (const p of parameters) {
      assert(['path', 'query', 'header'].includes(p.in), `${id}: ${p.name} is in the ${p.in}`);
      assert(resolve(p.schema).type !== 'array' || p.explode === false, `${id}: ${p.name} is an exploded list`);
    }
    const body = resolve(operation.requestBody);
    const successes = Object.entries(operation.responses)
      .filter(([status]) => status.startsWith('2'))
      .map(([status, response]) => [status, resolve(response).content]);
    const [[, content]] = successes;
    const result = content?.['application/json']?.schema;
    const page = resolve(result);
    // A list whose every page has a next one is a live feed, which an iterator would poll without a pause.
    const isPaged = parameters.some((p) => p.name === 'cursor') && !page.required.includes('next');
    return {
      id,
      path,
      method: verb.toUpperCase(),
      text: `${operation.summary}.\n\n${operation.description ?? ''}`.trim(),
      segments: [...path.matchAll(/{(.*?)}/g)].map(([, key]) => parameters.find((p) => p.in === 'path' && p.name === key)),
      query: parameters.filter((p) => p.in === 'query'),
      headers: parameters.filter((p) => p.in === 'header'),
      body,
      isUpload: Boolean(body && !body.content['application/json']),
      successes,
      result,
      isDownload: Boolean(content && !result),
      binary: result ? binaryFields(result, []) : [],
      // The response may take as long as the body's timeout, in addition to the client's.
      awaitsReply: Boolean(operation['x-waits'] && body),
      // An iterator turns the truncation off, unless its caller has set a limit.
      truncatesPayloads: parameters.some((p) => p.name === 'max_payload'),
      iterator: isPaged ? { id: id.replace(/^[a-z]+/, 'iter'), item: page.properties.items.items } : undefined,
    };
  }

  const operations = Object.entries(doc.paths).flatMap(([path, item]) =>
    ['get', 'post', 'put', 'patch', 'delete'].filter((verb) => item[verb]).map((verb) => describe(path, verb, item[verb])),
  );
  return { doc, resolve, operations };
}
