import { segment, type CallOptions } from './base';
import { LacewingError } from './error';
import type { NewMessage, Published } from './lacewing';
import { Operations } from './operations.gen';
import { toBase64 } from './transport';
import { createClient, type Client as GeneratedClient } from './v3/client';

export type { CallOptions, WithBytes } from './base';
export { LacewingError, type ClientErrorCode } from './error';
export type * as models from './lacewing/types.gen';
export type { ClientOptions } from './transport';

export type PublishOptions = CallOptions & Pick<NewMessage, 'qos' | 'retain' | 'properties'>;

/** Has a method for each operation of the Lacewing API. Every failure is a {@link LacewingError}. */
export class Client extends Operations {
  /** Pass it as `client` to the functions of the module `v2`, for the same credentials, errors and retries. */
  readonly v2 = this.#generatedClient('/api/v2');
  /** Pass it as `client` to the functions of the modules `v3` and `v3-code`. */
  readonly v3 = this.#generatedClient('/api/v3');

  /** Publish text or binary data. */
  async publish(topic: string, payload: Uint8Array | string, { signal, ...options }: PublishOptions = {}): Promise<Published> {
    if (typeof payload !== 'string' && payload?.[Symbol.toStringTag] !== 'Uint8Array') {
      throw new LacewingError('invalid_argument', 'the payload must be a string or a Uint8Array');
    }
    return this.publishMessage({ ...options, topic, payload: toBase64(payload), base64: true }, { signal });
  }

  #generatedClient(path: string): GeneratedClient {
    const client = createClient({
      baseUrl: this.url + path,
      throwOnError: true,
      fetch: (request) => this.transport.send(request as Request),
    });
    client.interceptors.request.use((request, options) => {
      Object.values(options.path ?? {}).forEach(segment);
      return request;
    });
    return client;
  }
}
