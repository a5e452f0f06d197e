"""The client of the package's root."""

import base64
from typing import TypeVar

from . import models, v2, v3, v3_code
from ._error import LacewingError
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
        properties: models.MessageProperties | None = None,
    ) -> models.Published:
        """Publish text or binary data."""
        try:
            encoded = base64.b64encode(payload.encode() if isinstance(payload, str) else payload).decode()
        except (TypeError, ValueError) as error:
            raise LacewingError("invalid_argument", f"the payload must be text or bytes: {error}") from error
        message: models.NewMessage = {"topic": topic, "payload": encoded, "base64": True, "qos": qos, "retain": retain}
        if properties is not None:
            message["properties"] = properties
        return self.publish_message(message)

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
