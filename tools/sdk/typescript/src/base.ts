import { LacewingError, networkError } from './error';
import { Transport, type ClientOptions } from './transport';

export interface CallOptions {
  /** Cancels the call and its retries. */
  signal?: AbortSignal;
}

/** A model whose Base64 fields are decoded. */
export type WithBytes<T> = T extends object
  ? { [K in keyof T]: K extends 'payload' | 'input' | 'correlation_data' ? Uint8Array : WithBytes<T[K]> }
  : T;

/** What a generated method has made of its arguments. */
interface Call {
  method: string;
  path: string;
  /** Any other field is a query parameter. */
  options?: CallOptions & { ifMatch?: string; ifNoneMatch?: string; cursor?: string; max_payload?: number; wait?: number };
  body?: unknown;
  file?: Uint8Array | Blob | string;
  /** The paths of the result's Base64 fields. */
  binary?: string[][];
  /** How long the server may wait for a device, in seconds. */
  wait?: number;
}

const apiPath = '/api/lacewing/v1';
/** The server's default for the `timeout` of a request, in seconds. */
export const defaultReplyTimeout = 10;

/** Carries out the calls of the generated methods. */
export class BaseClient {
  protected readonly url: string;
  protected readonly transport: Transport;

  /**
   * @param url A listener, such as `http://127.0.0.1:8080`.
   * @param key An API key as `ID:SECRET`, an admin user as `NAME:PASSWORD`, or a login token.
   */
  constructor(url: string, key: string, options: ClientOptions = {}) {
    this.url = String(url).trim().replace(new RegExp(`(${apiPath})?/*$`), '');
    if (!/^https?:\/\/[^@?#]+$/i.test(this.url) || !URL.canParse(this.url)) {
      throw new LacewingError('invalid_argument', 'the URL must have the form http://HOST:PORT');
    }
    if (typeof key !== 'string') {
      throw new LacewingError('invalid_argument', 'the key must be a string of the form ID:SECRET');
    }
    this.transport = new Transport(key.trim(), options);
  }

  protected async execute(call: Call): Promise<void> {
    await this.#send(call);
  }

  protected async call<T>(call: Call): Promise<T> {
    return decodeResult(await this.#send(call), call);
  }

  protected async download(call: Call): Promise<AsyncIterable<Uint8Array>> {
    return readChunks(await this.#send(call), call.options?.signal);
  }

  protected async *paginate<T>(call: Call): AsyncGenerator<T> {
    let cursor = call.options?.cursor;
    do {
      const send = () => this.#send({ ...call, options: { ...call.options, cursor } });
      const response = await this.transport.fetchPage(send, call.options?.signal);
      const page = await decodeResult<{ items: T[]; next?: string }>(response, call);
      if (!Array.isArray(page?.items)) {
        throw new LacewingError('invalid_response', 'the response is not a page of a list; check the URL', { response, body: page });
      }
      if (page.items.length > 0 && cursor && page.next === cursor) {
        throw new LacewingError('invalid_response', 'the same page was returned twice; check for a cache that ignores the query', { response });
      }
      yield* page.items;
      cursor = page.next;
    } while (cursor);
  }

  #send(call: Call): Promise<Response> {
    let request: Request;
    try {
      request = buildRequest(this.url + apiPath, call);
    } catch (cause) {
      throw new LacewingError('invalid_argument', String(cause), { cause });
    }
    return this.transport.send(request, call.options?.signal, Number(call.wait ?? call.options?.wait) || 0);
  }
}

/** Returns a value as one segment of a path. */
export function segment(value: unknown): string {
  const text = String(value ?? '');
  if (['', '.', '..'].includes(text)) {
    throw new LacewingError('invalid_argument', `the path parameter "${text}" would name another operation`);
  }
  if (/\p{Surrogate}/u.test(text)) {
    throw new LacewingError('invalid_argument', `the path parameter ${JSON.stringify(text)} is not valid Unicode`);
  }
  return encodeURIComponent(text);
}

function buildRequest(server: string, { method, path, options = {}, body, file }: Call): Request {
  const { signal: _, ifMatch, ifNoneMatch, ...query } = options;
  const url = new URL(server + path);
  for (const [name, value] of Object.entries<unknown>(query)) {
    // The server would ignore it as a query parameter, and apply the change unconditionally.
    if (/^if[-_]?(none[-_]?)?match$/i.test(name)) {
      throw new TypeError(`unknown option ${name}; use ifMatch or ifNoneMatch`);
    }
    if (value !== undefined && value !== null) {
      url.searchParams.set(name, value instanceof Date ? value.toISOString() : String(value));
    }
  }
  const headers = new Headers();
  if (ifMatch !== undefined) headers.set('If-Match', ifMatch);
  if (ifNoneMatch !== undefined) headers.set('If-None-Match', ifNoneMatch);
  if (body !== undefined) headers.set('Content-Type', 'application/json');
  if (file !== undefined) headers.set('Content-Type', 'application/octet-stream');
  return new Request(url, { method, headers, body: (file as BodyInit | undefined) ?? JSON.stringify(body) });
}

async function decodeResult<T>(response: Response, call: Call): Promise<T> {
  try {
    return (call.binary ?? []).reduce(decodeField, await response.json()) as T;
  } catch (cause) {
    throw new LacewingError('invalid_response', String(cause), { response, cause });
  }
}

/** Returns a value with the Base64 text at a path decoded. */
function decodeField(value: unknown, path: string[]): unknown {
  if (Array.isArray(value)) {
    return value.map((item) => decodeField(item, path));
  }
  const [key, ...rest] = path;
  if (key === undefined) {
    return Uint8Array.from(atob((value as string | null) ?? ''), (character) => character.charCodeAt(0));
  }
  const fields = value as Record<string, unknown>;
  return key in fields ? { ...fields, [key]: decodeField(fields[key], rest) } : fields;
}

async function* readChunks(response: Response, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
  const reader = response.body?.getReader(); // Safari cannot iterate over a stream
  if (!reader) return;
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      yield chunk.value;
    }
  } catch (cause) {
    throw networkError(cause, signal);
  } finally {
    await reader.cancel().catch(() => {}); // it fails only with the error that was just reported
  }
}
