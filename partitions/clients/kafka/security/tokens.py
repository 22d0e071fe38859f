"""Gets OAUTHBEARER tokens from an identity provider (RFC 6749, RFC 7523), or makes unsigned
ones."""

import json
import math
import re
import ssl
import threading
import time
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.client import HTTPException
from typing import Final
from urllib.error import HTTPError
from urllib.parse import urlencode

from partitions.clients.kafka import FailureStage
from partitions.clients.kafka.errors import TokenUnavailable
from partitions.clients.kafka.security.authentication import SecretRefused, refused
from partitions.protocol.urls import fetch

KEPT_S: Final = 30.0
"""A token is reused for at most this many seconds, unless the provider has no new one."""
LIFETIME_USED: Final = 0.5
"""A token is replaced after this fraction of its `expires_in`, if that is sooner."""
PAUSE_S: Final = 1.0
"""A refused token is replaced, and a failed request is repeated, after this many seconds."""
_BUSY: Final = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_WRONG_SECRET: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNAUTHORIZED)
"""RFC 6749 allows both for `invalid_client`."""
_TOKEN: Final = re.compile(r"[!-~]+")


def unsigned(claims: Mapping[str, object]) -> str:
    """Build an unsigned JSON Web Token with these claims. Brokers only accept it in test setups."""
    parts = [json.dumps(each).encode() for each in ({"alg": "none"}, claims)]
    return "".join(f"{urlsafe_b64encode(each).decode().rstrip('=')}." for each in parts)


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
        self._tls, self._timeout_s = tls, timeout_s
        self._lock = threading.Lock()
        self._token = ""
        self._asked_s = self._due_s = self._expires_s = -math.inf
        self._error: Exception | None = None
        """Why the last request has failed, if it has."""

    def token(self) -> str:
        """Return a cached or new token. Raise OSError if a retry may succeed, and otherwise
        ClientError.

        While the provider fails, the last token is returned until it expires.
        """
        with self._lock:
            if time.monotonic() >= self._due_s:
                self._renew()
            if self._error is not None and time.monotonic() >= self._expires_s:
                raise self._error.with_traceback(None)
            return self._token

    def refused(self) -> None:
        """Have the token replaced soon, because a broker has refused it. This does not block."""
        if self._error is None:
            self._due_s = min(self._due_s, self._asked_s + PAUSE_S)

    def _renew(self) -> None:
        self._asked_s = time.monotonic()
        try:
            self._token, lifetime_s = self._fetch()
        except (OSError, HTTPException, ValueError, RecursionError) as error:
            # A provider that hangs holds up each login that asks it. So it is asked rarely while
            # the last token is good.
            now_s = time.monotonic()
            pause_s = max(_retry_after_s(error), (self._expires_s - now_s) / 2)
            self._error, self._due_s = self._failure(error), now_s + min(KEPT_S, pause_s)
            return
        kept_s = KEPT_S if lifetime_s is None else min(KEPT_S, LIFETIME_USED * lifetime_s)
        self._error, self._due_s = None, self._asked_s + kept_s
        self._expires_s = self._asked_s + (lifetime_s or 0)

    def _failure(self, error: Exception) -> Exception:
        reason, passes = f"no token from {self._url}: {error}", isinstance(error, OSError)
        advised = f"{reason}; check sasl.oauthbearer.*"
        if isinstance(error, HTTPError):
            error.close()
            if error.code in _WRONG_SECRET:
                return SecretRefused(advised, FailureStage.SETTINGS)
            passes = error.code >= HTTPStatus.INTERNAL_SERVER_ERROR or error.code in _BUSY
        return TokenUnavailable(reason) if passes else refused(advised)

    def _fetch(self) -> tuple[str, float | None]:
        """Return a new token, and its lifetime in seconds if the provider tells that."""
        form = None if self._form is None else urlencode(self._form()).encode()
        is_azure = form is None
        headers = {"Metadata": "true"} if is_azure else {}
        if self._secret is not None:
            basic = b64encode(":".join(self._secret).encode()).decode()
            headers["Authorization"] = f"Basic {basic}"
        response = fetch(
            self._url, form, headers, tls=self._tls, step_s=self._timeout_s, use_proxy=not is_azure
        )
        document = json.loads(response)
        token = document.get("access_token") if isinstance(document, dict) else None
        if not isinstance(token, str) or not _TOKEN.fullmatch(token):
            raise ValueError("the token endpoint's response has no access_token")
        return token, _seconds(document.get("expires_in"))


def _seconds(value: object) -> float | None:
    """Parse a number of seconds, which some providers send as text."""
    return float(str(value)) if re.fullmatch(r"[0-9]{1,10}(\.[0-9]+)?", str(value)) else None


def _retry_after_s(error: Exception) -> float:
    asked_s = _seconds(error.headers.get("Retry-After")) if isinstance(error, HTTPError) else None
    return max(PAUSE_S, asked_s or 0)
