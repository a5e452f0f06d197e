import type { CallOptions, WithBytes } from './base';
import { LacewingError } from './error';
import type { StreamMessage } from './lacewing';
import type { Operations } from './operations.gen';
import { retryDelay, sleep } from './transport';

/** A place at which a followed stream may lack messages. */
export interface StreamGap {
  /**
   * `removed`: limits or a purge have removed unread messages up to `offset`. `lost`: the stream could not record some messages at
   * `offset`. `replaced`: the stream was created again or restored, and the unseen messages begin at `offset`.
   */
  reason: 'removed' | 'lost' | 'replaced';
  offset: number;
}

/** A message of a followed stream. Store its `position` to continue after it. */
export type FollowedMessage = WithBytes<StreamMessage> & { position: string };

export interface FollowOptions extends CallOptions {
  /** A topic filter. A key with topics needs one. */
  filter?: string;
  /** The `position` of the last message that the program has processed. It takes precedence over `offset`. */
  position?: string | undefined;
  /** The first offset to read. 0 is the oldest message. By default, only messages that arrive after the first poll are read. */
  offset?: number;
  /** Is told of each gap. The default is the client's `onWarning`. */
  onGap?: (gap: StreamGap) => void;
}

const pollInterval = 100; // in milliseconds
const afterAllMessages = '2200-01-01T00:00:00Z';

export async function* follow(
  client: Operations,
  name: string,
  { filter, position, offset, signal = new AbortController().signal, onGap }: FollowOptions,
  warn: (message: string) => void,
): AsyncGenerator<FollowedMessage> {
  const report = onGap ?? ((gap) => warn(`stream ${name} may lack messages: ${gap.reason} at offset ${gap.offset}`));
  let isSeekingEnd = position === undefined && offset === undefined;
  let [streamID, next] = position === undefined ? ['', offset ?? 0] : parsePosition(position);
  for (let failures = 0; !signal.aborted; ) {
    const began = performance.now();
    let page;
    try {
      // A bare offset must not wait, because a new stream could grow past an offset of the old one meanwhile.
      const query = isSeekingEnd ? { since: afterAllMessages } : streamID ? { position: `${streamID}:${next}`, wait: 5 } : {};
      page = await client.listStreamMessages(name, { ...query, ...(filter && { filter }), offset: next, limit: 1000, max_payload: 0, signal });
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof LacewingError && isTemporary(error))) throw error;
      if (failures === 0) warn(`cannot read stream ${name}; retrying: ${error}`);
      await sleep(retryDelay(Math.min(failures++, 3), error), signal);
      continue;
    }
    if (!Array.isArray(page?.items) || page.next_offset === undefined) {
      throw new LacewingError('invalid_response', 'the response is not a page of a stream; check the URL', { body: page });
    }
    failures = 0;
    const isReplaced = page.resume_offset !== undefined || page.stream_id !== (streamID || page.stream_id);
    streamID = page.stream_id;
    if (isReplaced) {
      next = page.resume_offset ?? 0;
      report({ reason: 'replaced', offset: next });
      continue;
    }
    if (!isSeekingEnd) {
      if (next > 0 && page.removed_offset >= next) report({ reason: 'removed', offset: page.removed_offset });
      for (const at of page.gaps ?? []) report({ reason: 'lost', offset: at });
      for (const message of page.items) {
        if (signal.aborted) return;
        yield { ...message, position: `${streamID}:${message.offset + 1}` };
      }
    }
    next = Math.max(page.next_offset, page.removed_offset + 1);
    if (!page.next) {
      isSeekingEnd = false;
      await sleep(Math.max(began + pollInterval - performance.now(), 0), signal);
    }
  }
}

function parsePosition(position: string): [streamID: string, offset: number] {
  const [, streamID, offset] = /^([^:]+):(\d+)$/.exec(position) ?? [];
  if (!streamID) throw new LacewingError('invalid_argument', `${JSON.stringify(position)} is not the position of a message`);
  return [streamID, Number(offset)];
}

function isTemporary(error: LacewingError): boolean {
  return ['unreachable', 'connection_failed', 'timeout', 'limit_reached'].includes(error.code) || error.status === 429 || error.status >= 500;
}
