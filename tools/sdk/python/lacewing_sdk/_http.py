"""HTTP support shared by the generated clients."""

import base64
import json
import ssl
from datetime import UTC, datetime
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen


class APIError(Exception):
    """A response to a plain generated client with a status other than 2xx. body is the decoded JSON, or else the text."""

    def __init__(self, status: int, body: Any, headers: dict[str, str]):
        super().__init__(status, body, headers)
        self.status, self.body, self.headers = status, body, headers

    def __str__(self) -> str:
        return f"HTTP {self.status}: {self.body}"


class BaseClient:
    _prefix: str

    def __init__(
        self,
        url: str,
        auth: tuple[str, str] | str | None = None,
        *,
        timeout: float = 30,
        context: ssl.SSLContext | None = None,
    ):
        """url is a listener's base URL. auth is (name, secret) or a login token. timeout is in seconds."""
        self._url = url.rstrip("/")
        self._auth, self._timeout, self._context = auth, timeout, context

    def _call(
        self, method: str, path: str, query: dict[str, Any], body: Any = None, headers: dict[str, Any] | None = None
    ) -> Any:
        request = self._build_request(method, path, query, body, headers)
        try:
            with urlopen(request, timeout=self._timeout, context=self._context) as response:
                return _read(response)
        except HTTPError as error:
            with error:
                raise APIError(error.code, _read(error), dict(error.headers)) from None

    def _build_request(self, method: str, path: str, query: dict[str, Any], body: Any, headers: dict[str, Any] | None) -> Request:
        search = urlencode({name: _text(value) for name, value in query.items() if value is not None})
        request = Request(self._url + self._prefix + path + (search and "?" + search), method=method)
        for name, value in (headers or {}).items():
            if value is not None:
                request.add_header(name, value)
        if self._auth:
            # Do not send credentials to a redirect target.
            request.add_unredirected_header("Authorization", _authorization(self._auth))
        if isinstance(body, bytes):
            request.data = body
            request.add_header("Content-Type", "application/octet-stream")
        elif body is not None:
            request.data = json.dumps(body, default=_format_time).encode()
            request.add_header("Content-Type", "application/json")
        return request

    def _segment(self, value: Any) -> str:
        """Return value as one segment of a path."""
        if value == "":
            raise ValueError("an empty path parameter would name another call")
        return quote(_text(value), safe="")


def _format_time(value: Any) -> str:
    """Return a datetime as RFC 3339. One without a time zone is local time."""
    if not isinstance(value, datetime):
        raise TypeError(f"a value of the type {type(value).__name__} cannot be sent as JSON")
    return value.astimezone(UTC).isoformat()


def _authorization(auth: tuple[str, str] | str) -> str:
    if isinstance(auth, str):
        return "Bearer " + auth
    return "Basic " + base64.b64encode(":".join(auth).encode()).decode()


def _text(value: Any) -> str:
    if isinstance(value, datetime):
        return _format_time(value)
    if isinstance(value, list):
        return ",".join(map(_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _read(response: Any) -> Any:
    data = response.read()
    if response.headers.get_content_type() == "application/octet-stream":
        return data
    text = data.decode(errors="replace")
    if not text:
        return None
    return json.loads(text) if response.headers.get_content_type() == "application/json" else text
