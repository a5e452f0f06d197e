"""The client of the package's root."""

import base64
from collections.abc import Callable, Iterator
from threading import Event
from typing import Any, TypeVar

from . import models, v2, v3, v3_code
from ._error import LacewingError
from ._follow import StreamGap, follow
from ._operations import Operations
from ._transport import CheckedClient

_Other = TypeVar("_Other", bound=CheckedClient)


class _V2(CheckedClient, v2.Client):
    pass


class _V3(CheckedClient, v3.Client):
    pass


class _V3Code(CheckedClient, v3_code.Client):
    pass


class Client(Operations):
    """Has a method for each operation of the Lacewing API. Every failure is a LacewingError. Threads can share it."""

    def publish(
        self,
        topic: str,
        payload: bytes | str,
        *,
        qos: int = 0,
        retain: bool = False,
        properties: models.MessageProperties | models.StreamMessageProperties | None = None,
    ) -> models.Published:
        """Publish text or binary data. The properties can be text, or have the form in which a stream returns them."""
        message: models.NewMessage = {"topic": topic, "payload": _encode_payload(payload), "base64": True, "qos": qos, "retain": retain}
        if properties is not None:
            _add_properties(message, properties)
        return self.publish_message(message)

    def publish_message(self, body: models.NewMessage) -> models.Published:
        """Publish a message. The correlation data in raw_properties is bytes."""
        return super().publish_message(_encode_correlation_data(body))

    def publish_batch(self, body: models.NewMessages) -> models.PublishResults:
        """Publish up to 1,000 messages, and return a result for each. The correlation data in raw_properties is bytes."""
        encoded: Any = body
        match encoded:
            case {"messages": list(messages)}:
                encoded = {**body, "messages": [_encode_correlation_data(message) for message in messages]}
        return super().publish_batch(encoded)

    def request(
        self,
        topic: str,
        payload: bytes | str,
        *,
        reply_topic: str,
        reply_filter: str = "",
        reply_contains: str = "",
        timeout: int = 10,
        qos: int = 0,
        properties: models.MessageProperties | None = None,
    ) -> models.Reply:
        """Send text or binary data as a command, and return the device's reply. See send_request."""
        body: models.NewRequest = {
            "topic": topic,
            "payload": _encode_payload(payload),
            "base64": True,
            "reply_topic": reply_topic,
            "reply_filter": reply_filter,
            "reply_contains": reply_contains,
            "timeout": timeout,
            "qos": qos,
        }
        if properties is not None:
            body["properties"] = properties
        return self.send_request(body)

    def follow_stream(
        self,
        name: str,
        *,
        filter: str | None = None,
        position: str | None = None,
        offset: int | None = None,
        stop: Event | None = None,
        on_gap: Callable[[StreamGap], object] | None = None,
    ) -> Iterator[models.StreamMessage]:
        """Iterate over the messages of a stream as they arrive, each once and in order.

        To continue after a restart of the program, store the "position" of each message, and pass it as position. Without one,
        offset is the first offset to read, and 0 is the oldest message. By default, only messages that arrive after the first poll
        are read. Temporary failures, such as the loss of a node, are retried without a limit. After stop is set, the iteration ends
        with the current poll, which waits for up to 5 seconds. on_gap is told of each gap, and defaults to on_warning.
        """

        def warn_of_gap(gap: StreamGap) -> None:
            self._on_warning(f"stream {name} may lack messages: {gap.reason} at offset {gap.offset}")

        return follow(self, name, filter, position, offset, stop or Event(), on_gap or warn_of_gap, self._on_warning)

    @property
    def v2(self) -> _V2:
        """REST API v2, with the same credentials, errors and retries."""
        return self._share_settings(_V2)

    @property
    def v3(self) -> _V3:
        """REST API v3, with the same credentials, errors and retries."""
        return self._share_settings(_V3)

    @property
    def v3_code(self) -> _V3Code:
        """REST API v3 in the code dialect, with the same credentials, errors and retries."""
        return self._share_settings(_V3Code)

    def _share_settings(self, api: type[_Other]) -> _Other:
        other = object.__new__(api)
        vars(other).update(vars(self))
        return other


def _encode_payload(payload: bytes | str) -> str:
    try:
        return base64.b64encode(payload.encode() if isinstance(payload, str) else payload).decode()
    except (TypeError, ValueError) as error:
        raise LacewingError("invalid_argument", f"the payload must be text or bytes: {error}") from error


def _encode_correlation_data(message: Any) -> Any:
    match message:
        case {"raw_properties": {"correlation_data": bytes(data)} as raw}:
            return {**message, "raw_properties": {**raw, "correlation_data": base64.b64encode(data).decode()}}
    return message


def _add_properties(message: models.NewMessage, properties: Any) -> None:
    """Use raw_properties only if necessary, because older nodes do not have that field."""
    if not isinstance(properties, dict):
        raise LacewingError("invalid_argument", "the properties must be a dict")
    data = properties.get("correlation_data", "")
    user = properties.get("user_properties", {})
    fields: Any = dict(properties)
    if not isinstance(data, bytes) and not isinstance(user, list):
        message["properties"] = fields
        return
    if isinstance(data, str):
        fields["correlation_data"] = data.encode()
    if isinstance(user, dict):
        fields["user_properties"] = [{"key": key, "value": value} for key, value in user.items()]
    message["raw_properties"] = fields
