"""Follows a stream for Client."""

import time
from collections.abc import Callable, Iterator
from threading import Event
from typing import Literal, NamedTuple

from . import models
from ._error import LacewingError
from ._operations import Operations
from ._transport import retry_delay

_POLL_INTERVAL = 0.1
_AFTER_ALL_MESSAGES = "2200-01-01T00:00:00Z"


class StreamGap(NamedTuple):
    """A place at which a followed stream may lack messages.

    With "removed", limits or a purge have removed unread messages up to offset. With "lost", the stream could not record some
    messages at offset. With "replaced", the stream was created again or restored, so it is read from its beginning.
    """

    reason: Literal["removed", "lost", "replaced"]
    offset: int


def follow(
    client: Operations,
    name: str,
    topics: str | None,
    offset: int | None,
    stop: Event,
    report: Callable[[StreamGap], object],
    warn: Callable[[str], object],
) -> Iterator[models.StreamMessage]:
    is_seeking_end, position, failures = offset is None, offset or 0, 0
    stream_id: str | None = None
    while not stop.is_set():
        due = time.monotonic() + _POLL_INTERVAL
        since, wait = (_AFTER_ALL_MESSAGES, None) if is_seeking_end else (None, 5)
        try:
            page = client.list_stream_messages(name, filter=topics, offset=position, since=since, wait=wait, limit=1000, max_payload=0)
        except LacewingError as error:
            if not _is_temporary(error):
                raise
            if failures == 0:
                warn(f"cannot read stream {name}; retrying: {error}")
            stop.wait(retry_delay(min(failures, 3), error))
            failures += 1
            continue
        if not isinstance(page, dict) or not isinstance(page.get("items"), list) or "next_offset" not in page:
            raise LacewingError("invalid_response", "the response is not a page of a stream; check the URL", 200, page)
        is_replaced = stream_id not in (None, page["stream_id"])
        stream_id, failures = page["stream_id"], 0
        if is_replaced:
            report(StreamGap("replaced", 0))
            position = 0
            continue
        if not is_seeking_end:
            if 0 < position <= page["removed_offset"]:
                report(StreamGap("removed", page["removed_offset"]))
            for at in page.get("gaps", []):
                report(StreamGap("lost", at))
            for message in page["items"]:
                if stop.is_set():
                    return
                yield message
        position = max(page["next_offset"], page["removed_offset"] + 1)
        if not page.get("next"):
            is_seeking_end = False
            stop.wait(due - time.monotonic())


def _is_temporary(error: LacewingError) -> bool:
    return error.code in ("unreachable", "connection_failed", "timeout", "limit_reached") or error.status == 429 or error.status >= 500
