"""Gets OAUTHBEARER tokens from an identity provider (RFC 6749, RFC 7523), or makes unsigned
ones."""

from __future__ import annotations

import json
import re
import ssl
import threading
import time
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.client import HTTPException
from typing import Final
from urllib import request
from urllib.error import HTTPError
from urllib.parse import urlencode

from partitions.client.security.authentication import refused

RESPONSE_BYTES_MAX: Final = 1 << 20
KEPT_S: Final = 30.0
"""An OAuth access token is reused for all connections that are opened within this many seconds
after it was fetched."""
_TOKEN: Final = re.compile(r"[!-~]+")


def unsigned(claims: Mapping[str, object]) -> str:
    """Build an unsigned JSON Web Token with these claims. Brokers only accept it in test setups."""
    parts = [json.dumps(each).encode() for each in ({"alg": "none"}, claims)]
    return "".join(f"{urlsafe_b64encode(each).decode().rstrip('=')}." for each in parts)


class _NoRedirects(request.HTTPRedirectHandler):
    """Refuses redirects, which could lead from HTTPS to HTTP, where anybody can respond with a
    token."""

    def redirect_request(self, *_: object, **__: object) -> None:
        return None


class Provider:
    """Fetches access tokens from an identity provider's token endpoint, and caches them briefly."""

    def __init__(
        self,
        url: str,
        form: Callable[[], Mapping[str, str]] | None,
        secret: tuple[str, str] | None,
        tls: ssl.SSLContext,
        timeout_s: float,
    ) -> None:
        """Prepare to fetch OAuth access tokens from the endpoint at `url`. `form` returns the
        fields to post there. `secret` is the OAuth client id and client secret, if any.

        For Azure's metadata service, `form` is None: that service takes a GET without a proxy.
        """
        self._url, self._form, self._secret = url, form, secret
        proxies = request.ProxyHandler(None if form else {})
        self._opener = request.build_opener(
            request.HTTPSHandler(context=tls), proxies, _NoRedirects
        )
        self._timeout_s = timeout_s
        self._lock = threading.Lock()
        self._token, self._expires = "", 0.0

    def token(self) -> str:
        """Return a cached or new token. Raise OSError if a retry may succeed, and otherwise
        ClientError."""
        with self._lock:
            if time.monotonic() >= self._expires:
                try:
                    self._token = self._fetch()
                except (OSError, HTTPException, ValueError, RecursionError) as error:
                    raise self._failure(error) from error
                self._expires = time.monotonic() + KEPT_S
            return self._token

    def _failure(self, error: Exception) -> Exception:
        reason, passes = f"no token from {self._url}: {error}", isinstance(error, OSError)
        if isinstance(error, HTTPError):
            error.close()
            passes = error.code >= HTTPStatus.INTERNAL_SERVER_ERROR
        return OSError(reason) if passes else refused(f"{reason}; check sasl.oauthbearer.*")

    def _fetch(self) -> str:
        if self._form is None:
            asking = request.Request(self._url, headers={"Metadata": "true"})
        else:
            asking = request.Request(self._url, urlencode(self._form()).encode())
        if self._secret is not None:
            basic = b64encode(":".join(self._secret).encode()).decode()
            asking.add_unredirected_header("Authorization", f"Basic {basic}")
        with self._opener.open(asking, timeout=self._timeout_s) as response:
            document = json.loads(response.read(RESPONSE_BYTES_MAX))
        token = document.get("access_token") if isinstance(document, dict) else None
        if not isinstance(token, str) or not _TOKEN.fullmatch(token):
            raise ValueError("the token endpoint's response has no access_token")
        return token
