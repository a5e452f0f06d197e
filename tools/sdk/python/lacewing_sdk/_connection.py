"""Connections that tell the stages of a request apart."""

import ssl
from contextlib import suppress
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from typing import Any
from urllib.request import HTTPHandler, HTTPSHandler, Request

from ._error import LacewingError


class _Connection(HTTPConnection):
    def request(self, *args: Any, **options: Any) -> None:
        try:
            self.connect()
        except TimeoutError:
            raise
        except OSError as error:
            raise LacewingError("unreachable", f"{self.host}:{self.port}: {error}") from error
        # A server can reject a request without reading its body. If it has not responded, reading the response fails.
        with suppress(ConnectionError, ssl.SSLEOFError):
            super().request(*args, **options)


class _SecureConnection(_Connection, HTTPSConnection):
    pass


class Handler(HTTPSHandler, HTTPHandler):
    """Replaces the default handlers of both schemes."""

    def __init__(self, context: ssl.SSLContext | None):
        super().__init__(context=context)
        self._tls = getattr(self, "_context", context)  # from Python 3.12, the base class creates a default one

    def http_open(self, request: Request) -> HTTPResponse:
        return self.do_open(_Connection, request)

    def https_open(self, request: Request) -> HTTPResponse:
        connection: Any = _SecureConnection  # the type stubs of do_open allow only the constructor of HTTPConnection
        return self.do_open(connection, request, context=self._tls)
