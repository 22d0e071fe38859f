"""Validates JSON Web Tokens (RFC 7519): their signature, times, issuer, audience and scopes.

Only asymmetric signatures are accepted. The issuer's keys are public, so if they were also accepted
as HMAC secrets, anybody could sign a token.
"""

import json
from base64 import b64decode
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from joserfc import jwt
from joserfc.errors import InvalidClaimError, JoseError
from joserfc.jwk import ECKey, OKPKey, RSAKey
from joserfc.jws import JWSRegistry

from partitions.broker.security.sasl.exchange import Authenticated, KeyAwaited, NotReady, SaslFailed
from partitions.broker.security.sasl.user_groups import GroupsClaim

_SIGNS_WITH: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "P-256": ("ES256",),
    "P-384": ("ES384",),
    "P-521": ("ES512",),
    "Ed25519": ("EdDSA", "Ed25519"),
    "Ed448": ("EdDSA", "Ed448"),
}
"""The accepted signature algorithms for RSA keys, and for the keys of each elliptic curve."""
ALGORITHMS: Final = tuple(dict.fromkeys([name for names in _SIGNS_WITH.values() for name in names]))
TOKEN_BYTES_MAX: Final = 65_536
KEYS_MAX: Final = 1_000
QUOTED_MAX: Final = 200
CANDIDATES_MAX: Final = 8
"""If a token's header does not say exactly which of the issuer's public keys has signed it, at most
this many keys are tried."""
_KINDS: Final[dict[str, Any]] = {"RSA": (RSAKey, "ne"), "EC": (ECKey, "xy"), "OKP": (OKPKey, "x")}
"""For each key type (`kty`), the class that parses it and its public parameters, one letter each:
"ne" stands for RSA's `n` and `e`."""
_THUMBPRINTS: Final = ("x5t", "x5t#S256")


class _Key(NamedTuple):
    public: Any
    names: dict[str, Any]
    """The id and the certificate thumbprints by which a token's header can select the key."""
    algorithms: tuple[str, ...]


class TokenRules(NamedTuple):
    """The requirements for a valid token, from the settings `sasl.oauthbearer.*`."""

    issuer: str | None = None
    """A token must have this issuer. None accepts any issuer."""
    audiences: tuple[str, ...] = ()
    """A token must name at least one of these audiences. If there are none, any audience is
    accepted."""
    scopes: frozenset[str] = frozenset()
    """A token must have all of these scopes."""
    skew_s: int = 30
    user_claim: str = "sub"
    scope_claim: str = "scope"
    groups_claim: GroupsClaim | None = None


class IssuerKeys:
    """An OAuth issuer's public keys (its JWKS), with which tokens are verified.

    A background task of the broker downloads them from `url`.
    """

    def __init__(self, url: str, refresh_ms: int, retry_ms: int, retry_ms_max: int) -> None:
        self.url = url
        self.refresh_ms = refresh_ms
        self.retry_ms = retry_ms
        self.retry_ms_max = retry_ms_max
        self.on_unknown: Callable[[], Callable[[], object] | None] = lambda: None
        """Runs when a token matches no known key, because the issuer may have rotated its keys. If
        they are fetched at once, it returns a function that waits for that. Any thread may call
        it."""
        self._known: list[_Key] = []

    def replace(self, text: bytes) -> int:
        """Replace the keys by those of a JSON Web Key Set (RFC 7517), and return their number.

        Keys that cannot verify tokens are left out. If none remains, raise ValueError and keep the
        old keys.
        """
        try:
            made = [_key(each) for each in json.loads(text)["keys"][:KEYS_MAX]]
        except (TypeError, KeyError, RecursionError) as error:
            raise ValueError("this is not a JSON Web Key Set") from error
        keys = [key for key in made if key is not None]
        if not keys:
            raise ValueError("the key set has no public keys for signatures")
        self._known = keys
        return len(keys)

    def find(self, header: dict[str, Any]) -> list[Any]:
        """Return the issuer's public keys that may have signed a token with this header. Keys and
        URLs in the header itself are never used.

        Raise SaslFailed if no key matches, and NotReady if the issuer's keys have not been
        downloaded yet.
        """
        if not self._known:
            raise NotReady("the keys for tokens have not been fetched yet")
        found = [key for key in self._known if header["alg"] in key.algorithms]
        if "kid" in header:
            found = [key for key in found if key.names.get("kid") == header["kid"]]
        for name in header.keys() & _THUMBPRINTS:
            found = [key for key in found if key.names.get(name) == header[name]] or found
        if not found:
            reason = "the token's key is not in the key set, or is for another algorithm"
            wait = self.on_unknown()
            raise SaslFailed(reason) if wait is None else KeyAwaited(reason, wait)
        return [key.public for key in found[:CANDIDATES_MAX]]


def _key(data: Any) -> _Key | None:
    """Parse one JSON Web Key, or return None if it is not a usable public key for signatures."""
    try:
        given = {name: each for name, each in data.items() if each is not None}
        if given.get("use", "sig") != "sig" or "verify" not in given.get("key_ops", ["verify"]):
            return None
        kind, numbers = _KINDS[given["kty"]]
        curve = "RSA" if kind is RSAKey else given["crv"]
        values = {name: _url_safe(given[name]) for name in numbers}
        public = kind.import_key({"kty": given["kty"], "crv": curve, **values})
        algorithms = _SIGNS_WITH[curve]
        if given.get("alg") not in (None, "", given["kty"]):
            algorithms = tuple([each for each in algorithms if each == given["alg"]])
    except JoseError, ValueError, TypeError, KeyError, AttributeError:
        return None
    names = {name: given[name] for name in given.keys() & {"kid", *_THUMBPRINTS}}
    return _Key(public, names, algorithms) if algorithms else None


def _url_safe(text: str) -> str:
    """Convert a key's parameter to unpadded URL-safe base64, because some issuers use ordinary
    base64 or padding."""
    return "".join(text.split()).rstrip("=").replace("+", "-").replace("/", "_")


def _decoded(text: bytes) -> bytes:
    return b64decode(text + b"=" * (-len(text) % 4), b"-_", validate=True)


def _parts(token: bytes) -> tuple[Any, bytes, bytes]:
    """Return a token's parsed header, its body and its signature. Raise SaslFailed if it has
    another form."""
    try:
        head, body, signature = map(_decoded, token.split(b"."))
        return json.loads(head), body, signature
    except ValueError, RecursionError:
        reason = "the token is not a signed JWT: opaque and encrypted tokens cannot be checked"
        raise SaslFailed(reason) from None


def unverified_claims(token: bytes) -> dict[str, Any] | None:
    """Return what a token claims, or None if it is not a JWT. The signature is not verified, so
    this is only for the token's holder."""
    try:
        claims = json.loads(_parts(token)[1])
    except SaslFailed, ValueError, RecursionError:
        return None
    return claims if isinstance(claims, dict) else None


def signed_claims(token: bytes, keys: IssuerKeys) -> dict[str, Any]:
    """Verify the token's signature, and return its claims, which are not validated yet."""
    header, body, signature = _parts(token)
    if not isinstance(header, dict) or header.get("alg") not in ALGORITHMS:
        raise SaslFailed("the token is invalid: it has no asymmetric signature of a known kind")
    if "crit" in header:
        raise SaslFailed("the token is invalid: it requires an extension (crit)")
    algorithm, signed = JWSRegistry.algorithms[header["alg"]], token.rpartition(b".")[0]
    if not any(algorithm.verify(signed, signature, key) for key in keys.find(header)):
        raise SaslFailed("the token is invalid: its signature is wrong")
    claims = json.loads(body)
    if not isinstance(claims, dict):
        raise SaslFailed("the token is invalid: it has no claims")
    return claims


def check_token(token: bytes, keys: IssuerKeys, rules: TokenRules, wall_ms: int) -> Authenticated:
    """Validate a token, and return its user, groups and expiry. Raise SaslFailed if it is invalid,
    and NotReady if no keys are fetched yet."""
    if len(token) > TOKEN_BYTES_MAX:
        raise SaslFailed(f"a token of {len(token)} bytes exceeds the limit of {TOKEN_BYTES_MAX}")
    try:
        claims = signed_claims(token, keys)
        # The time of issue does not limit a token, but the library would compare it with ours.
        checked = {name: each for name, each in claims.items() if name != "iat"}
        _claims(rules, wall_ms).validate(checked)
        expires_ms = int((claims["exp"] + rules.skew_s) * 1000)
    except InvalidClaimError as error:
        raise SaslFailed(f"the token is invalid: {_mismatch(error, claims, rules)}") from None
    except (JoseError, ValueError, TypeError, OverflowError, RecursionError) as error:
        raise SaslFailed(f"the token is invalid: {_reason(error)}") from None
    user = claims[rules.user_claim]
    if not isinstance(user, str):
        raise SaslFailed(f"the token is invalid: {rules.user_claim} is not a string")
    missing = rules.scopes - _scopes(claims.get(rules.scope_claim))
    if missing:
        raise SaslFailed(f"the token lacks the scope {min(missing)}", user)
    groups = frozenset() if rules.groups_claim is None else rules.groups_claim.read(claims, user)
    return Authenticated(user, expires_ms=expires_ms, groups=groups)


def _claims(rules: TokenRules, wall_ms: int) -> jwt.JWTClaimsRegistry:
    wanted: dict[str, jwt.ClaimsOption] = {
        "exp": {"essential": True},
        rules.user_claim: {"essential": True},
    }
    if rules.issuer is not None:
        wanted["iss"] = {"essential": True, "value": rules.issuer}
    if rules.audiences:
        wanted["aud"] = {"essential": True, "values": list(rules.audiences)}
    return jwt.JWTClaimsRegistry(now=wall_ms // 1000, leeway=rules.skew_s, **wanted)


def _scopes(claim: object) -> frozenset[str]:
    """Parse the scope claim, which is either a space-separated string (RFC 8693) or a list."""
    if isinstance(claim, str):
        return frozenset(claim.split())
    listed = claim if isinstance(claim, list) else []
    return frozenset([each for each in listed if isinstance(each, str)])


def _mismatch(error: InvalidClaimError, claims: Mapping[str, object], rules: TokenRules) -> str:
    """Describe a wrong claim for the log. The issuer and the audience are quoted: the signature is
    verified by now, and they are no secrets."""
    if error.claim == "iss":
        name, expected = "issuer", rules.issuer
    elif error.claim == "aud":
        name, expected = "audience", ",".join(rules.audiences)
    else:
        return _reason(error)
    found = repr(claims[error.claim])[:QUOTED_MAX]
    return f"its {name} is {found}, but sasl.oauthbearer.expected.{name} is {expected!r}"


def _reason(error: Exception) -> str:
    """Describe a validation error for the log, without quoting any part of the token."""
    return getattr(error, "description", "") or getattr(error, "error", "") or type(error).__name__
