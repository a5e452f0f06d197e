"""A client of the MQTT broker Lacewing. The modules v2, v3, v3_code and lacewing are the plain generated clients."""

from . import models
from ._client import Client
from ._error import LacewingError
from ._follow import StreamGap
from ._http import APIError

__all__ = ["APIError", "Client", "LacewingError", "StreamGap", "models"]
