"""Follows a stream for Client."""

import re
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
    messages at offset. With "replaced", the stream was created again or restored, and the unseen messages begin at offset.
    """

    reason: Literal["removed", "lost", "replaced"]
    offset: int


def follow(
    client: Operations,
    name: str,
    topics: str | None,
    position: str | None,
    offset: int | None,
    stop: Event,
    report: Callable[[StreamGap], object],
    warn: Callable[[str], object],
) -> Iterator[models.StreamMessage]:
    is_seeking_end, failures = position is None and offset is None, 0
    stream_id, next_offset = (None, offset or 0) if position is None else _parse_position(position)
    while not stop.is_set():
        due = time.monotonic() + _POLL_INTERVAL
        since = _AFTER_ALL_MESSAGES if is_seeking_end else None
        # A bare offset must not wait, because a new stream could grow past an offset of the old one meanwhile.
        position, wait = (f"{stream_id}:{next_offset}", 5) if stream_id and not is_seeking_end else (None, None)
        try:
            page = client.list_stream_messages(
                name, filter=topics, position=position, offset=next_offset, since=since, wait=wait, limit=1000, max_payload=0
            )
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
        is_replaced = "resume_offset" in page or stream_id not in (None, page["stream_id"])
        stream_id, failures = page["stream_id"], 0
        if is_replaced:
            next_offset = page.get("resume_offset", 0)
            report(StreamGap("replaced", next_offset))
            continue
        if not is_seeking_end:
            if 0 < next_offset <= page["removed_offset"]:
                report(StreamGap("removed", page["removed_offset"]))
            for at in page.get("gaps", []):
                report(StreamGap("lost", at))
            for message in page["items"]:
                if stop.is_set():
                    return
                message["position"] = f"{stream_id}:{message['offset'] + 1}"
                yield message
        next_offset = max(page["next_offset"], page["removed_offset"] + 1)
        if not page.get("next"):
            is_seeking_end = False
            stop.wait(due - time.monotonic())


def _parse_position(position: str) -> tuple[str, int]:
    parts = re.fullmatch(r"([^:]+):([0-9]+)", position)
    if not parts:
        raise LacewingError("invalid_argument", f"{position!r} is not the position of a message")
    return parts[1], int(parts[2])


def _is_temporary(error: LacewingError) -> bool:
    return error.code in ("unreachable", "connection_failed", "timeout", "limit_reached") or error.status == 429 or error.status >= 500
