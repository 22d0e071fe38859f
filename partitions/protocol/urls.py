"""Opens the URLs of identity providers, for their keys and their tokens."""

import ssl
import time
from collections.abc import Mapping
from typing import Final
from urllib.request import HTTPRedirectHandler, HTTPSHandler, ProxyHandler, Request, build_opener

from raftlog import system

RESPONSE_BYTES_MAX: Final = 1024 * 1024
READ_BYTES: Final = 65_536
STEP_S: Final = 10.0
RESPONSE_S: Final = 30.0
"""The timeout for the whole response, once it has begun."""
HEADERS: Final = {"User-Agent": "quorate", "Accept": "application/json, application/jwk-set+json"}
"""The User-Agent is set because firewalls in front of some issuers refuse Python's default one."""


class _NoRedirects(HTTPRedirectHandler):
    """A redirect could lead from HTTPS to HTTP, where anybody can respond with keys or a token."""

    def redirect_request(self, *_: object, **__: object) -> None:
        return None


def fetch(
    url: str,
    form: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    *,
    tls: ssl.SSLContext | None = None,
    step_s: float = STEP_S,
    use_proxy: bool = True,
) -> bytes:
    """Download a URL, or post `form` to it, blocking. Failures raise OSError, HTTPException or
    ValueError.

    `step_s` is the timeout for connecting, and for each read. The environment names the proxy.
    """
    https = HTTPSHandler(context=tls or system.client_context())
    opener = build_opener(https, ProxyHandler(None if use_proxy else {}), _NoRedirects)
    body = bytearray()
    with opener.open(Request(url, form, {**HEADERS, **(headers or {})}), timeout=step_s) as answer:
        deadline = time.monotonic() + RESPONSE_S
        while part := answer.read1(READ_BYTES):  # `read` would block until its buffer is full.
            body += part
            if len(body) > RESPONSE_BYTES_MAX or time.monotonic() > deadline:
                raise ValueError(
                    f"the response has more than {RESPONSE_BYTES_MAX} bytes, "
                    f"or takes longer than {RESPONSE_S:g} s"
                )
    return bytes(body)
