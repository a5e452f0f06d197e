import type { ErrorCode } from './lacewing';

/** The codes that the SDK adds to those of the server. After the first two, nothing was sent. */
export type ClientErrorCode =
  | 'invalid_argument'
  | 'unreachable'
  | 'connection_failed'
  | 'timeout'
  | 'canceled'
  | 'http_error'
  | 'invalid_response';

/** The failure of a call. */
export class LacewingError extends Error {
  override readonly name = 'LacewingError';
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;
  /** For v2 and v3, the number as text. */
  readonly code: ErrorCode | ClientErrorCode | `${number}`;
  /** The decoded JSON or the text. Some errors have further fields, such as the holder of a lock. */
  readonly body: unknown;
  readonly headers: Headers;

  constructor(code: LacewingError['code'], message: string, details: { response?: Response; body?: unknown; cause?: unknown } = {}) {
    super(message, details);
    this.status = details.response?.status ?? 0;
    this.code = code;
    this.body = details.body;
    this.headers = details.response?.headers ?? new Headers();
  }

  override toString(): string {
    return `${this.name}: ${this.message} (${this.code}${this.status ? `, HTTP ${this.status}` : ''})`;
  }
}

/** The codes with which Node.js reports a failure to connect, or to verify the server's certificate. */
const unsentCodes = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|CERT_|UNABLE_TO_(GET_ISSUER|VERIFY)_|ERR_TLS_CERT_ALTNAME_)|SELF_SIGNED_CERT/;

interface SystemError {
  code?: string;
  message?: string;
  syscall?: string;
  /** One for each address of the host. */
  errors?: SystemError[];
}

/** A code such as EHOSTUNREACH can also end an established connection, so the system call decides. */
function isUnsent(error?: SystemError): boolean {
  return error?.errors?.every(isUnsent) ?? (error?.syscall === 'connect' || unsentCodes.test(error?.code ?? ''));
}

/** Describes a request that got no complete response. A browser does not reveal whether it was sent. */
export function networkError(cause: unknown, signal?: AbortSignal): LacewingError {
  if (signal?.aborted) {
    return signal.reason?.name === 'TimeoutError'
      ? new LacewingError('timeout', 'the server did not respond in time', { cause })
      : new LacewingError('canceled', 'the call was canceled', { cause });
  }
  const reason = (cause as { cause?: SystemError }).cause;
  return new LacewingError(isUnsent(reason) ? 'unreachable' : 'connection_failed', reason?.message || reason?.code || String(cause), { cause });
}

/** Throws the failure that a response reports. v2 and v3 report some with status 200. */
export function checkResponse(response: Response, text: string): void {
  let body: { code?: string | number; errorCode?: number; message?: string } | undefined;
  try {
    body = text ? JSON.parse(text) : undefined;
  } catch {
    if (response.ok) {
      throw new LacewingError('invalid_response', 'the response is not JSON; check the URL', { response, body: text });
    }
  }
  const hasErrorNumber = typeof body?.code === 'number' && body.code !== 0;
  if (!response.ok || hasErrorNumber) {
    const code = String(body?.code ?? body?.errorCode ?? 'http_error') as LacewingError['code'];
    throw new LacewingError(code, body?.message || describeResponse(response, text, code), { response, body: body ?? text });
  }
}

/** Returns one line about a failure that has no message. */
function describeResponse(response: Response, text: string, code: string): string {
  if (code === '112') return 'the client is not connected or has no session';
  if (code === '115') return 'the topic is invalid';
  const location = response.headers.get('Location');
  if (location) return `the server redirects to ${location}; check the URL`;
  const summary = /<(?:title|h1)>([^<]+)/i.exec(text)?.[1] ?? text;
  return summary.slice(0, 200).replace(/\s+/g, ' ').trim() || 'the request failed';
}
