"""Sends the requests of Client."""

import base64
import logging
import random
import re
import ssl
import time
from collections.abc import Callable, Iterator
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any
from urllib.request import HTTPErrorProcessor, Request, build_opener

from ._connection import Handler
from ._error import LacewingError, check_response, network_error
from ._http import BaseClient

_MAX_DELAY = 8.0
_DEFAULT_REPLY_TIMEOUT = 10
_MAX_PAGE_REPEATS = 30  # a cluster marks a silent node down much sooner
_DOWNLOAD_TYPES = ("application/octet-stream", "application/x-ndjson")


class _EveryResponse(HTTPErrorProcessor):
    """Follows no redirect, because that can turn a change into a GET, which would then succeed."""

    def http_response(self, request: Request, response: HTTPResponse) -> HTTPResponse:
        return response

    https_response = http_response


class CheckedClient(BaseClient):
    """Gives a generated client one error type and retries."""

    def __init__(
        self,
        url: str,
        key: str | tuple[str, str],
        *,
        timeout: float = 30,
        retries: int = 2,
        on_warning: Callable[[str], object] = logging.getLogger("lacewing_sdk").warning,
        context: ssl.SSLContext | None = None,
    ):
        """Create a client of the listener at url, such as "http://127.0.0.1:8080".

        key is an API key as "ID:SECRET", an admin user as "NAME:PASSWORD", or a login token. timeout limits each wait for
        the server, in seconds. retries is how often a failed request is repeated if that is safe. on_warning is told of
        ignored fields and of partial or stale results.
        """
        url = str(url).strip().rstrip("/").removesuffix("/api/lacewing/v1")
        if not re.fullmatch(r"https?://(\[[^]]+\]|[^@?#\s:/]+)(:\d+)?(/[^@?#\s]*)?", url, re.IGNORECASE):
            raise LacewingError("invalid_argument", "the URL must have the form http://HOST:PORT")
        if timeout <= 0:
            raise LacewingError("invalid_argument", "the timeout must be positive")
        if isinstance(key, str):
            name, colon, secret = key.strip().partition(":")
            key = (name, secret) if colon else name
        super().__init__(url, key, timeout=timeout)
        self._retries = retries
        self._on_warning = on_warning
        self._opener = build_opener(_EveryResponse, Handler(context))

    def _segment(self, value: Any) -> str:
        if value in (None, "", ".", ".."):
            raise LacewingError("invalid_argument", f"the path parameter {value!r} would name another operation")
        try:
            return super()._segment(value)
        except UnicodeError as error:
            raise LacewingError("invalid_argument", f"the path parameter {value!r} is not valid Unicode") from error

    def _call(
        self, method: str, path: str, query: dict[str, Any], body: Any = None, headers: dict[str, Any] | None = None
    ) -> Any:
        return self._exchange(method, path, query, body, headers)[0]

    def _call_page(self, method: str, path: str, query: dict[str, Any]) -> Any:
        """Repeat a request while the page lacks a node that has not been marked down. The next cursor would skip its items."""
        attempt = 0
        while True:
            page, headers = self._exchange(method, path, query, None, None)
            if "X-Cluster-Partial" not in headers or "Retry-After" not in headers:
                return page
            error = LacewingError("unavailable", f"no response from {headers['X-Cluster-Partial']}", 200, page, headers)
            if attempt >= _MAX_PAGE_REPEATS:
                raise error
            time.sleep(retry_delay(attempt, error))
            attempt += 1

    def _exchange(
        self, method: str, path: str, query: dict[str, Any], body: Any, headers: dict[str, Any] | None
    ) -> tuple[Any, dict[str, str]]:
        """Return the result and the headers of the response."""
        attempt = 0
        while True:
            try:
                request = self._build_request(method, path, query, body, headers)
                result, received = self._send_once(request, _server_wait(path, query, body))
                break
            except (TypeError, ValueError) as error:
                raise LacewingError("invalid_argument", str(error)) from error
            except LacewingError as error:
                if attempt >= self._retries or not _can_retry(method, error):
                    raise
                time.sleep(retry_delay(attempt, error))
            attempt += 1
        for name, value in received:
            if name in ("Warning", "X-Cluster-Partial", "X-Cluster-Stale"):
                self._on_warning(f"{method} {self._prefix}{path}: {name}: {value}")
        return result, dict(received)

    def _send_once(self, request: Request, wait: float) -> tuple[Any, list[tuple[str, str]]]:
        """Return the result and the headers, which can repeat."""
        try:
            response = self._opener.open(request, timeout=self._timeout + wait)
            headers = [(name.title(), value) for name, value in response.headers.items()]
            if response.status == 200 and response.headers.get_content_type() in _DOWNLOAD_TYPES:
                return _read_chunks(response, request.host), headers
            with response:
                return check_response(response.status, dict(headers), response.read().decode(errors="replace")), headers
        except (OSError, HTTPException) as error:
            raise network_error(error, request.host) from error


def check_upload(body: object) -> bytes:
    """Return the content of a file. Any other type would be sent as JSON."""
    if not isinstance(body, bytes):
        raise LacewingError("invalid_argument", f"the file must be bytes, not {type(body).__name__}; use Path.read_bytes or str.encode")
    return body


def paginate(get_page: Callable[[str | None], Any], cursor: str | None) -> Iterator[Any]:
    """Yield the items of all pages."""
    while True:
        page = get_page(cursor)
        if not isinstance(page, dict) or not isinstance(page.get("items"), list):
            raise LacewingError("invalid_response", "the response is not a page of a list; check the URL", 200, page)
        if page["items"] and cursor and page.get("next") == cursor:
            raise LacewingError("invalid_response", "the same page was returned twice; check for a cache that ignores the query", 200)
        yield from page["items"]
        cursor = page.get("next")
        if not cursor:
            return


def decode_field(value: Any, *path: str) -> Any:
    """Return value with the Base64 text at path decoded."""
    if isinstance(value, list):
        return [decode_field(item, *path) for item in value]
    if not path:
        return base64.b64decode(value or "")
    key, *rest = path
    return {**value, key: decode_field(value[key], *rest)} if isinstance(value, dict) and key in value else value


def _server_wait(path: str, query: dict[str, Any], body: Any) -> float:
    """Return how many seconds the server may wait for a device or a message."""
    if path == "/requests" and isinstance(body, dict):
        return float(body.get("timeout", _DEFAULT_REPLY_TIMEOUT))
    return float(query.get("wait") or 0)


def _can_retry(method: str, error: LacewingError) -> bool:
    """Report whether another attempt may succeed and cannot apply a change twice."""
    is_temporary = error.code == "connection_failed" or error.status in (502, 503, 504)
    return error.code in ("unreachable", "overloaded", "stopping") or (method == "GET" and is_temporary)


def retry_delay(attempt: int, error: LacewingError) -> float:
    seconds = error.headers.get("Retry-After", "")
    delay = float(seconds) if seconds.isdecimal() else random.uniform(0.25, 0.5) * (1 << min(attempt, 4))
    return min(delay, _MAX_DELAY)


def _read_chunks(response: HTTPResponse, host: str) -> Iterator[bytes]:
    try:
        with response:
            while chunk := response.read(1 << 16):
                yield chunk
            if response.length:  # a read with a size does not report a body that ends early
                raise IncompleteRead(b"", response.length)
    except (OSError, HTTPException) as error:
        raise network_error(error, host) from error
