import { checkResponse, LacewingError, networkError } from './error';

export interface ClientOptions {
  /** Limits the wait for each response, in milliseconds. The default is 30,000. A download only has to begin in that time. */
  timeout?: number;
  /** How often a failed request is repeated if that is safe. The default is 2. */
  retries?: number;
  /** Is told of ignored fields and of partial or stale results. The default is `console.warn`. */
  onWarning?: (message: string) => void;
  /** Replaces the global `fetch`. */
  fetch?: typeof fetch;
}

const maxDelay = 8000;
const maxPageRepeats = 30; // a cluster marks a silent node down much sooner
const maxTimeout = 2 ** 31 - 1; // a longer timer would fire at once
const downloadTypes = ['application/octet-stream', 'application/x-ndjson'];

/** Sends the requests of all APIs. */
export class Transport {
  readonly #authorization: string;
  readonly #options: ClientOptions;

  constructor(key: string, options: ClientOptions) {
    if (options.timeout !== undefined && !(options.timeout > 0)) {
      throw new LacewingError('invalid_argument', 'the timeout must be positive');
    }
    this.#authorization = key.includes(':') ? `Basic ${toBase64(key)}` : `Bearer ${encodeURI(key)}`;
    this.#options = options;
  }

  /** Returns a successful response or throws a LacewingError. `wait` extends the timeout by a number of seconds. */
  async send(request: Request, signal: AbortSignal = request.signal, wait = 0): Promise<Response> {
    request.headers.set('Authorization', this.#authorization);
    for (let attempt = 0; ; attempt++) {
      const outcome = await this.#sendOnce(request, signal, wait);
      if (!(outcome instanceof LacewingError)) {
        this.#reportWarnings(request, outcome);
        return outcome;
      }
      if (attempt >= (this.#options.retries ?? 2) || !canRetry(request.method, outcome)) {
        throw outcome;
      }
      await sleep(retryDelay(attempt, outcome), signal);
    }
  }

  /** Repeats `send` while its page lacks a node that has not been marked down. The next cursor would skip that node's items. */
  async fetchPage(send: () => Promise<Response>, signal: AbortSignal = new AbortController().signal): Promise<Response> {
    for (let attempt = 0; ; attempt++) {
      const response = await send();
      const silent = response.headers.get('X-Cluster-Partial');
      if (!silent || !response.headers.has('Retry-After')) {
        return response;
      }
      const failure = new LacewingError('unavailable', `no response from ${silent}`, { response });
      if (attempt >= maxPageRepeats) {
        throw failure;
      }
      await sleep(retryDelay(attempt, failure), signal);
    }
  }

  /** Reads the whole response within the timeout, unless it is a download. */
  async #sendOnce(request: Request, callerSignal: AbortSignal, wait: number): Promise<Response | LacewingError> {
    const { timeout = 30_000, fetch = globalThis.fetch } = this.#options;
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(new DOMException('timeout', 'TimeoutError')), Math.min(timeout + wait * 1000, maxTimeout));
    const signal = AbortSignal.any([callerSignal, deadline.signal]);
    try {
      // A redirect can turn a change into a GET, which would then succeed. With credentials, a browser prompts after a 401.
      const response = await fetch(request.clone(), { signal, redirect: 'manual', credentials: 'omit' });
      if (response.ok && downloadTypes.includes(response.headers.get('Content-Type') ?? '')) {
        return response;
      }
      const text = await response.text();
      checkResponse(response, text);
      return new Response(text || null, response);
    } catch (error) {
      return error instanceof LacewingError ? error : networkError(error, signal);
    } finally {
      clearTimeout(timer);
    }
  }

  warn(message: string): void {
    (this.#options.onWarning ?? console.warn)(message);
  }

  #reportWarnings(request: Request, response: Response): void {
    for (const name of ['Warning', 'X-Cluster-Partial', 'X-Cluster-Stale']) {
      if (response.headers.has(name)) {
        this.warn(`${request.method} ${new URL(request.url).pathname}: ${name}: ${response.headers.get(name)}`);
      }
    }
  }
}

/** Reports whether another attempt may succeed and cannot apply a change twice. */
function canRetry(method: string, error: LacewingError): boolean {
  const isTemporary = error.code === 'connection_failed' || [502, 503, 504].includes(error.status);
  return ['unreachable', 'overloaded', 'stopping'].includes(error.code) || (method === 'GET' && isTemporary);
}

export function retryDelay(attempt: number, error: LacewingError): number {
  const seconds = error.headers.get('Retry-After') ?? '';
  const delay = /^\d+$/.test(seconds) ? Number(seconds) * 1000 : 250 * 2 ** attempt * (1 + Math.random());
  return Math.min(delay, maxDelay);
}

/** Waits until the time has passed or the signal is aborted. */
export function sleep(milliseconds: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(wake, milliseconds);
    signal.addEventListener('abort', wake);
    function wake(): void {
      clearTimeout(timer);
      signal.removeEventListener('abort', wake);
      resolve();
    }
  });
}

export function toBase64(data: Uint8Array | string): string {
  const bytes = typeof data === 'string' ? new TextEncoder().encode(data) : data;
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
}
