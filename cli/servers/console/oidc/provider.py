"""The console's requests to an OpenID provider. All of them block, and raise SignOnFailed.

Authlib builds the requests, and validates the ID token's claims. They are sent in the way that
brokers fetch keys: without redirects, and with limits on size and time.
"""

import math
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException
from typing import Annotated, Any, Final
from urllib.error import HTTPError, URLError

import msgspec
from authlib.common.urls import add_params_to_uri
from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7009 import prepare_revoke_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import JoseError

from cli.servers.console.oidc.errors import (
    GrantRefused,
    ProviderUnavailable,
    RequestRefused,
    SignOnFailed,
)
from cli.servers.console.oidc.settings import ClientSecret, OidcSettings, host_of
from partitions.broker.security.sasl.exchange import SaslFailed
from partitions.broker.security.sasl.json_web_tokens import (
    TOKEN_BYTES_MAX,
    IssuerKeys,
    signed_claims,
    unverified_claims,
)
from partitions.protocol.urls import fetch

SKEW_S: Final = 60
"""The provider's clock may differ from the console's by this much."""
ERROR_BYTES_MAX: Final = 65_536
LOGOUT_URL_MAX: Final = 3000
"""By default, nginx fails a response whose headers have more than 4 KiB."""
_BUSY: Final = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_OUTAGE_ERRORS: Final = ("server_error", "temporarily_unavailable")
_CLIENT_ERRORS: Final = ("invalid_client", "unauthorized_client")
"""Keycloak uses the second for a wrong client secret."""
_Token = Annotated[str, msgspec.Meta(pattern=r"\A[ -~]*\Z", max_length=TOKEN_BYTES_MAX)]


class _Discovery(msgspec.Struct):
    """The fields of the provider's discovery document that the console uses."""

    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    revocation_endpoint: str | None = None
    end_session_endpoint: str | None = None
    token_endpoint_auth_methods_supported: list[str] | None = None
    authorization_response_iss_parameter_supported: bool | None = None


class TokenResponse(msgspec.Struct):
    """What the token endpoint returns for a code or a refresh token."""

    access_token: _Token
    refresh_token: _Token | None = None
    id_token: _Token | None = None
    expires_in: float | None = None
    scope: str | list[str] | None = None
    """The standard has the scopes in one string, but some providers send a list."""

    @property
    def scopes(self) -> list[str]:
        """Return the scopes that were granted, or none if the provider does not name them."""
        return self.scope.split() if isinstance(self.scope, str) else self.scope or []

    @property
    def access_claims(self) -> dict[str, Any] | None:
        """Return the access token's claims, unverified, or None if it is not a JWT."""
        return unverified_claims(self.access_token.encode())

    @property
    def contents(self) -> set[str]:
        """Return the names of the access token's claims, and `aud=NAME` for each audience."""
        claims = self.access_claims or {}
        audience = claims.get("aud", [])
        audiences = audience if isinstance(audience, list) else [audience]
        return {*claims, *(f"aud={each}" for each in audiences)}

    def lifetime_s(self, wall_ms: int) -> float:
        """Return for how long the access token is valid, or infinity if nothing says so."""
        if self.expires_in is not None and self.expires_in > 0:
            return self.expires_in
        expires_s = (self.access_claims or {}).get("exp")
        if isinstance(expires_s, int | float) and wall_ms / 1000 < expires_s < sys.float_info.max:
            return expires_s - wall_ms / 1000
        return math.inf

    def __repr__(self) -> str:
        return "TokenResponse(...)"


class _Refusal(msgspec.Struct):
    """An OAuth error. Its description is left out, because it may quote a token."""

    error: Annotated[str, msgspec.Meta(pattern=r"\A[a-z_]{1,40}\Z")]


class OpenIdProvider:
    """An identity provider, at which the console is registered as a client."""

    def __init__(self, settings: OidcSettings) -> None:
        """Read the client secret, without contacting the provider. Raises InvalidFile."""
        self.settings = settings
        file = settings.client_secret_file
        self._secret = None if file is None else ClientSecret(file)
        self._discovery: _Discovery | None = None

    def discover(self) -> _Discovery:
        """Return the provider's endpoints, which are fetched until that has succeeded once."""
        if self._discovery is None:
            issuer = self.settings.issuer
            url = f"{issuer.rstrip('/')}/.well-known/openid-configuration"
            found = _parsed(_request(url), _Discovery, url)
            if found.issuer != issuer:
                raise SignOnFailed(f"the provider's issuer is {found.issuer!r}, not {issuer!r}")
            needed = (found.authorization_endpoint, found.token_endpoint, found.jwks_uri)
            optional = filter(None, (found.revocation_endpoint, found.end_session_endpoint))
            for endpoint in (*needed, *optional):
                is_weaker = issuer.startswith("https:") and not endpoint.startswith("https:")
                if is_weaker or not host_of(endpoint):
                    raise SignOnFailed(f"the provider's endpoint {endpoint!r} is no https:// URL")
            self._discovery = found
        return self._discovery

    def authorization_url(self, state: str, nonce: str, verifier: str) -> str:
        """Return the URL at which the user logs in."""
        settings = self.settings
        url = prepare_grant_uri(
            self.discover().authorization_endpoint,
            settings.client_id,
            "code",
            settings.redirect_url,
            settings.all_scopes,
            state,
            nonce=nonce,
            code_challenge=create_s256_code_challenge(verifier),
            code_challenge_method="S256",
        )
        return add_params_to_uri(url, settings.parameter_pairs)

    def logout_url(self, id_token: str = "") -> str | None:
        """Return the URL at which users end their session with the provider, without blocking.

        Some providers require the ID token, and others ask for a confirmation without it. It is
        left out if it is too long for a redirect, as with many groups.
        """
        if self._discovery is None or not (url := self._discovery.end_session_endpoint):
            return None
        url = add_params_to_uri(url, [("client_id", self.settings.client_id)])
        with_hint = add_params_to_uri(url, [("id_token_hint", id_token)])
        return with_hint if id_token and len(with_hint) <= LOGOUT_URL_MAX else url

    def redeem(self, code: str, verifier: str, issuer: str | None) -> TokenResponse:
        """Exchange a code for tokens. `issuer` is the redirect's parameter `iss` (RFC 9207)."""
        is_promised = self.discover().authorization_response_iss_parameter_supported
        if (issuer is not None or is_promised) and issuer != self.settings.issuer:
            raise SignOnFailed("the code comes from another issuer")
        redirect_url = self.settings.redirect_url
        return self._tokens(
            prepare_token_request(
                "authorization_code", "", redirect_url, code=code, code_verifier=verifier
            )
        )

    def refresh(self, refresh_token: str, scopes: Sequence[str]) -> TokenResponse:
        """Get a new access token, and from most providers a new refresh token too.

        The standard makes the scopes optional, but Microsoft Entra takes the audience from them.
        """
        return self._tokens(
            prepare_token_request(
                "refresh_token", refresh_token=refresh_token, scope=" ".join(scopes) or None
            )
        )

    def revoke(self, refresh_token: str) -> None:
        """Invalidate a refresh token, if the provider offers that (RFC 7009)."""
        if url := self.discover().revocation_endpoint:
            self._post(url, prepare_revoke_token_request(refresh_token, "refresh_token")[0])

    def identity(self, tokens: TokenResponse, nonce: str, wall_ms: int) -> dict[str, Any]:
        """Validate the ID token of a login, and return its claims.

        The keys are fetched for each login, so that a new one works at once.
        """
        if not tokens.id_token:
            raise SignOnFailed("the provider has sent no ID token")
        keys = IssuerKeys(self.discover().jwks_uri, 0, 0, 0)
        try:
            keys.replace(_request(keys.url))
        except ValueError:
            raise SignOnFailed(f"{keys.url} has no public keys for signatures") from None
        try:
            claims = CodeIDToken(
                signed_claims(tokens.id_token.encode(), keys),
                header={},
                options={
                    "iss": {"essential": True, "value": self.settings.issuer},
                    "sub": {"essential": True},
                },
                params={"nonce": nonce, "client_id": self.settings.client_id},
            )
            claims.validate(now=wall_ms // 1000, leeway=SKEW_S)
        except SaslFailed as error:
            raise SignOnFailed(f"the ID token is refused, because {error}") from None
        except (JoseError, ValueError, TypeError, OverflowError, RecursionError) as error:
            reason = getattr(error, "description", "") or "it is malformed"
            raise SignOnFailed(f"the ID token is refused: {reason}") from None
        return claims

    def _tokens(self, form: str) -> TokenResponse:
        url = self.discover().token_endpoint
        tokens = _parsed(self._post(url, form), TokenResponse, url)
        if not re.fullmatch("[!-~]+", tokens.access_token):
            raise SignOnFailed(f"{url} has sent no access token")
        return tokens

    def _post(self, url: str, form: str) -> bytes:
        offered = self.discover().token_endpoint_auth_methods_supported or ["client_secret_basic"]
        if self._secret is None:
            client = ClientAuth(self.settings.client_id, None, "none")
        else:
            is_basic = "client_secret_basic" in offered
            method = "client_secret_basic" if is_basic else "client_secret_post"
            client = ClientAuth(self.settings.client_id, self._secret.current(), method)
        _, headers, body = client.prepare("POST", url, {}, form)
        return _request(url, body.encode(), dict(headers))


def _request(url: str, form: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
    try:
        return fetch(url, form, headers)
    except HTTPError as error:
        raise _failure(url, error) from None
    except OSError as error:
        reason = error.reason if isinstance(error, URLError) else error
        raise ProviderUnavailable(f"no response from {url}: {reason}") from None
    except HTTPException, ValueError:
        raise ProviderUnavailable(f"the response of {url} is broken, or too long") from None


def _failure(url: str, response: HTTPError) -> SignOnFailed:
    code = ""
    with response, suppress(OSError, HTTPException, SignOnFailed):
        code = _parsed(response.read(ERROR_BYTES_MAX), _Refusal, url).error
    text = f"{url} responds with HTTP status {response.code}" + (f" ({code})" if code else "")
    is_down = response.code >= HTTPStatus.INTERNAL_SERVER_ERROR or response.code in _BUSY
    if is_down or code in _OUTAGE_ERRORS:
        return ProviderUnavailable(text)
    if code == "invalid_grant":
        return GrantRefused(text)
    # A proxy's refusal has no code. Neither it nor a wrong client secret is about one login.
    if not code or code in _CLIENT_ERRORS or response.code == HTTPStatus.UNAUTHORIZED:
        return SignOnFailed(text)
    return RequestRefused(text)


def _parsed[T](body: bytes, kind: type[T], url: str) -> T:
    try:
        # Not strict, because some providers send numbers as text.
        return msgspec.json.decode(body, type=kind, strict=False)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        reason = error if isinstance(error, msgspec.ValidationError) else "it is not JSON"
        raise SignOnFailed(f"the response of {url} cannot be used: {reason}") from None
