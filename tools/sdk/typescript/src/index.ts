import { segment, type CallOptions } from './base';
import { LacewingError } from './error';
import type { MessageProperties, NewMessage, Published, UserProperty } from './lacewing';
import { Operations } from './operations.gen';
import { toBase64 } from './transport';
import { createClient, type Client as GeneratedClient } from './v3/client';

export type { CallOptions, WithBytes } from './base';
export { LacewingError, type ClientErrorCode } from './error';
export type * as models from './lacewing/types.gen';
export type { ClientOptions } from './transport';

/** MQTT 5 properties, as text or as a stream returns them. */
export type PublishProperties = Omit<MessageProperties, 'correlation_data' | 'user_properties'> & {
  correlation_data?: Uint8Array | string;
  user_properties?: Record<string, string> | UserProperty[];
};

export type PublishOptions = CallOptions & Pick<NewMessage, 'qos' | 'retain'> & { properties?: PublishProperties };

/** Has a method for each operation of the Lacewing API. Every failure is a {@link LacewingError}. */
export class Client extends Operations {
  /** Pass it as `client` to the functions of the module `v2`, for the same credentials, errors and retries. */
  readonly v2 = this.#generatedClient('/api/v2');
  /** Pass it as `client` to the functions of the modules `v3` and `v3-code`. */
  readonly v3 = this.#generatedClient('/api/v3');

  /** Publish text or binary data. */
  async publish(topic: string, payload: Uint8Array | string, { signal, properties, ...options }: PublishOptions = {}): Promise<Published> {
    if (typeof payload !== 'string' && payload?.[Symbol.toStringTag] !== 'Uint8Array') {
      throw new LacewingError('invalid_argument', 'the payload must be a string or a Uint8Array');
    }
    return this.publishMessage({ ...options, ...encodeProperties(properties), topic, payload: toBase64(payload), base64: true }, { signal });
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

/** Uses `raw_properties` only if necessary, because older nodes do not have that field. */
function encodeProperties(properties?: PublishProperties): Partial<NewMessage> {
  if (!properties) return {};
  const { correlation_data: data = '', user_properties: user = {} } = properties;
  if (!ArrayBuffer.isView(data) && !Array.isArray(user)) {
    return { properties: properties as MessageProperties };
  }
  const list = Array.isArray(user) ? user : Object.entries(user).map(([key, value]) => ({ key, value }));
  return { raw_properties: { ...properties, correlation_data: toBase64(data), user_properties: list } };
}
