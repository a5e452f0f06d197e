import { segment, type CallOptions, type WithBytes } from './base';
import { LacewingError } from './error';
import { follow, type FollowedMessage, type FollowOptions } from './follow';
import type { MessageProperties, NewMessage, NewRequest, Published, Reply, UserProperty } from './lacewing';
import { Operations } from './operations.gen';
import { toBase64 } from './transport';
import { createClient, type Client as GeneratedClient } from './v3/client';

export type { CallOptions, WithBytes } from './base';
export { LacewingError, type ClientErrorCode } from './error';
export type { FollowedMessage, FollowOptions, StreamGap } from './follow';
export type * as models from './lacewing/types.gen';
export type { ClientOptions } from './transport';

/** MQTT 5 properties, as text or as a stream returns them. */
export type PublishProperties = Omit<MessageProperties, 'correlation_data' | 'user_properties'> & {
  correlation_data?: Uint8Array | string;
  user_properties?: Record<string, string> | UserProperty[];
};

export type PublishOptions = CallOptions & Pick<NewMessage, 'qos' | 'retain'> & { properties?: PublishProperties };

export type RequestOptions = CallOptions &
  Pick<NewRequest, 'reply_topic' | 'reply_filter' | 'reply_contains' | 'timeout' | 'qos'> & { properties?: PublishProperties };

/** Has a method for each operation of the Lacewing API. Every failure is a {@link LacewingError}. */
export class Client extends Operations {
  /** Pass it as `client` to the functions of the module `v2`, for the same credentials, errors and retries. */
  readonly v2 = this.#generatedClient('/api/v2');
  /** Pass it as `client` to the functions of the modules `v3` and `v3-code`. */
  readonly v3 = this.#generatedClient('/api/v3');

  /** Publish text or binary data. */
  async publish(topic: string, payload: Uint8Array | string, { signal, properties, ...options }: PublishOptions = {}): Promise<Published> {
    return this.publishMessage({ ...options, ...encodeProperties(properties), topic, ...encodePayload(payload) }, { signal });
  }

  /** Send text or binary data as a command, and return the device's reply. See {@link sendRequest}. */
  async request(topic: string, payload: Uint8Array | string, { signal, properties, ...options }: RequestOptions): Promise<WithBytes<Reply>> {
    return this.sendRequest({ ...options, ...encodeProperties(properties), topic, ...encodePayload(payload) }, { signal });
  }

  /**
   * Iterate over the messages of a stream as they arrive, each once and in order, until `signal` is aborted. Temporary failures,
   * such as the loss of a node, are retried without a limit. To continue after a restart of the program, store each message's
   * `position`, and pass it as an option.
   */
  followStream(name: string, options: FollowOptions = {}): AsyncGenerator<FollowedMessage> {
    return follow(this, name, options, (message) => this.transport.warn(message));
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

function encodePayload(payload: Uint8Array | string): Pick<NewMessage, 'payload' | 'base64'> {
  if (typeof payload !== 'string' && payload?.[Symbol.toStringTag] !== 'Uint8Array') {
    throw new LacewingError('invalid_argument', 'the payload must be a string or a Uint8Array');
  }
  return { payload: toBase64(payload), base64: true };
}

/** Uses `raw_properties` only if `properties` cannot express them. */
function encodeProperties(properties?: PublishProperties): Pick<NewMessage, 'properties' | 'raw_properties'> {
  if (!properties) return {};
  const { correlation_data: data = '', user_properties: user = {} } = properties;
  if (!ArrayBuffer.isView(data) && !Array.isArray(user)) {
    return { properties: properties as MessageProperties };
  }
  const list = Array.isArray(user) ? user : Object.entries(user).map(([key, value]) => ({ key, value }));
  return { raw_properties: { ...properties, correlation_data: toBase64(data), user_properties: list } };
}
