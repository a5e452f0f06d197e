"""The error of Client."""

import json
import re
from typing import Any
from urllib.error import URLError


class LacewingError(Exception):
    """The failure of a call.

    code is the server's code, such as "not_found", or for v2 and v3 its number as text. The SDK adds "invalid_argument",
    "unreachable", "connection_failed", "timeout", "http_error" and "invalid_response". After the first two, nothing was
    sent. status is the HTTP status, or 0 if there was no response. body is the decoded JSON or the text.
    """

    def __init__(self, code: str, message: str, status: int = 0, body: Any = None, headers: dict[str, str] | None = None):
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.status = status
        self.body = body
        self.headers = headers or {}

    def __str__(self) -> str:
        status = f", HTTP {self.status}" if self.status else ""
        return f"{self.message} ({self.code}{status})"


def network_error(error: Exception, host: str) -> LacewingError:
    """Describe a request that got no complete response."""
    reason = error.reason if isinstance(error, URLError) else error
    code = "timeout" if isinstance(reason, TimeoutError) else "connection_failed"
    return LacewingError(code, f"{host}: {reason}")


def check_response(status: int, headers: dict[str, str], text: str) -> Any:
    """Return the decoded body, or raise the failure that it reports. v2 and v3 report some with status 200."""
    try:
        body = json.loads(text) if text else None
    except ValueError:
        if status < 300:
            raise LacewingError("invalid_response", "the response is not JSON; check the URL", status, text, headers) from None
        body = text
    fields = body if isinstance(body, dict) else {}
    code = fields.get("code")
    has_error_number = isinstance(code, int) and code != 0
    if status < 300 and not has_error_number:
        return body
    message = fields.get("message") or _describe_response(headers, text, code)
    raise LacewingError(str(code or fields.get("errorCode") or "http_error"), message, status, body, headers)


def _describe_response(headers: dict[str, str], text: str, code: object) -> str:
    """Return one line about a failure that has no message."""
    if code == 112:
        return "the client is not connected or has no session"
    if code == 115:
        return "the topic is invalid"
    if "Location" in headers:
        return f"the server redirects to {headers['Location']}; check the URL"
    if heading := re.search(r"<(?:title|h1)>([^<]+)", text, re.IGNORECASE):
        text = heading[1]
    return " ".join(text[:200].split()) or "the request failed"
