"""OAUTHBEARER: valid tokens, and all kinds of others."""

import hmac
import json
from base64 import b64encode, urlsafe_b64encode
from typing import Any

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, OKPKey, RSAKey
from joserfc.jws import JWSRegistry

from partitions.broker.security.sasl.exchange import Authenticated, NotReady, SaslFailed
from partitions.broker.security.sasl.json_web_tokens import IssuerKeys, TokenRules, check_token
from partitions.broker.security.sasl.oauthbearer import OauthBearerExchange

NOW_S = 1_800_000_000
RSA = RSAKey.generate_key(2048, {"kid": "rsa"})
EC = ECKey.generate_key("P-256", {"kid": "ec"})
FOREIGN = RSAKey.generate_key(2048, {"kid": "rsa"})
RULES = TokenRules("https://issuer", ("kafka", "broker"), frozenset({"produce"}))
CLAIMS = {
    "sub": "alice",
    "iss": "https://issuer",
    "aud": "kafka",
    "exp": NOW_S + 600,
    "iat": NOW_S,
    "scope": "consume produce",
}


@pytest.fixture
def keys() -> IssuerKeys:
    made = IssuerKeys("https://issuer/keys", 1, 1, 1)
    listed = [RSA.as_dict(private=False), EC.as_dict(private=False), {"kty": "new"}]
    assert made.replace(json.dumps({"keys": listed}).encode()) == 2
    return made


def signed(key: Any = RSA, algorithm: str = "RS256", **changes: Any) -> bytes:
    claims = {name: each for name, each in {**CLAIMS, **changes}.items() if each is not None}
    header = {"alg": algorithm, "kid": key.kid or "rsa"}
    return jwt.encode(header, claims, key, algorithms=[algorithm]).encode()


def authenticate(
    keys: IssuerKeys, token: bytes, rules: TokenRules = RULES, head: bytes = b"n,,"
) -> Authenticated:
    exchange = OauthBearerExchange(lambda t: check_token(t, keys, rules, NOW_S * 1000))
    return exchange.respond(head + b"\x01auth=Bearer " + token + b"\x01\x01")


def test_valid_tokens(keys: IssuerKeys) -> None:
    accepted = authenticate(keys, signed())
    assert (accepted.user, accepted.expires_ms) == ("alice", (NOW_S + 600 + 30) * 1000)
    assert authenticate(keys, signed(EC, "ES256"), head=b"n,a=alice,").user == "alice"
    assert authenticate(keys, signed(aud=["x", "broker"], scope=["produce"])).user == "alice"
    assert authenticate(keys, signed(exp=NOW_S - 20)).user == "alice"  # the clocks may differ
    loose = TokenRules(user_claim="client")
    assert authenticate(keys, signed(aud=None, iss=None, client="c1"), loose).user == "c1"


@pytest.mark.parametrize(
    "changes",
    [
        {"exp": NOW_S - 31},
        {"exp": None},
        {"exp": "never"},
        {"nbf": NOW_S + 60},
        {"iss": "https://another"},
        {"iss": None},
        {"aud": "another"},
        {"aud": None},
        {"sub": None},
        {"sub": ""},
        {"scope": "consume"},
        {"scope": None},
    ],
)
def test_claims_that_are_not_accepted(keys: IssuerKeys, changes: dict[str, Any]) -> None:
    with pytest.raises(SaslFailed):
        authenticate(keys, signed(**changes))


def test_a_wrong_issuer_or_audience_is_named_with_the_expected_one(keys: IssuerKeys) -> None:
    with pytest.raises(SaslFailed, match=r"'account', but .*expected\.audience is 'kafka,broker'"):
        authenticate(keys, signed(aud="account"))
    with pytest.raises(SaslFailed, match=r"'https://issuer/', but .*issuer is 'https://issuer'"):
        authenticate(keys, signed(iss="https://issuer/"))
    with pytest.raises(SaslFailed) as refusal:
        authenticate(keys, signed(aud="long\n" * 1000))
    assert len(str(refusal.value)) < 400 and "\n" not in str(refusal.value)


def handmade(algorithm: str, claims: bytes) -> bytes:
    """Signed with the public key as a secret, which everybody knows; or not at all."""
    head = urlsafe_b64encode(json.dumps({"alg": algorithm, "kid": "rsa"}).encode()).rstrip(b"=")
    digest = b""
    if algorithm != "none":
        digest = hmac.digest(RSA.as_pem(private=False), head + b"." + claims, "sha256")
    return b".".join([head, claims, urlsafe_b64encode(digest).rstrip(b"=")])


def test_signatures_that_are_not_accepted(keys: IssuerKeys) -> None:
    token = signed()
    head, claims, signature = token.split(b".")
    forged = [
        signed(FOREIGN),
        handmade("none", claims),
        handmade("HS256", claims),
        b".".join([head, claims, b""]),
        b".".join([head, claims]),
        b".".join([head, signed(sub="admin").split(b".")[1], signature]),
        token[:-10],
        b"[" * 60_000,
        b"x" * 70_000,
    ]
    for each in forged:
        with pytest.raises(SaslFailed):
            authenticate(keys, each)


@pytest.mark.parametrize("token", [b"2YotnFZFEjr1zCsicMWpAA", b"ya29.a0Af.x~", b"e30..aa.bb.cc"])
def test_a_token_that_is_no_jwt_is_called_so(keys: IssuerKeys, token: bytes) -> None:
    with pytest.raises(SaslFailed, match="is not a signed JWT"):
        authenticate(keys, token)


def test_before_the_keys_are_known() -> None:
    with pytest.raises(NotReady):
        authenticate(IssuerKeys("https://issuer/keys", 1, 1, 1), signed())


def test_a_token_waits_for_its_key_if_that_is_being_fetched(keys: IssuerKeys) -> None:
    new, forged = (RSAKey.generate_key(2048, {"kid": name}) for name in ("new", "forged"))
    fetched = json.dumps({"keys": [new.as_dict(private=False)]}).encode()
    keys.on_unknown = lambda: lambda: keys.replace(fetched)
    assert authenticate(keys, signed(new)).run().user == "alice"
    check = authenticate(keys, signed(forged))
    with pytest.raises(SaslFailed, match="not in the key set"):
        check.run()


def test_an_unknown_key_asks_for_the_new_ones(keys: IssuerKeys) -> None:
    asked = []
    keys.on_unknown = lambda: asked.append(True)
    new = RSAKey.generate_key(2048, {"kid": "new"})
    with pytest.raises(SaslFailed, match="not in the key set"):
        authenticate(keys, signed(new))
    assert asked
    keys.replace(json.dumps({"keys": [new.as_dict(private=False)]}).encode())
    assert authenticate(keys, signed(new)).user == "alice"
    with pytest.raises(SaslFailed):
        authenticate(keys, signed())


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"[]",
        b"{}",
        b'{"keys": []}',
        b'{"keys": [1]}',
        b'{"keys": [{"kty": "oct", "k": "AA"}]}',
    ],
)
def test_key_sets_without_public_keys(keys: IssuerKeys, text: bytes) -> None:
    with pytest.raises(ValueError):
        keys.replace(text)
    assert authenticate(keys, signed()).user == "alice"  # the former ones stay


@pytest.mark.parametrize(
    "message",
    [b"", b"n,,\x01\x01", b"n,,\x01auth=Basic x\x01\x01", b"n,,\x01xauth=Bearer x\x01\x01", b"y,,"],
)
def test_malformed_messages(message: bytes) -> None:
    with pytest.raises(SaslFailed, match="malformed"):
        OauthBearerExchange(lambda token: Authenticated("anybody")).respond(message)


def test_a_token_for_another_user(keys: IssuerKeys) -> None:
    with pytest.raises(SaslFailed, match="another user"):
        authenticate(keys, signed(), head=b"n,a=admin,")


# --- the forms of key sets and tokens


def url64(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def issued(header: dict[str, Any], key: Any = RSA, pad: bool = False, **changes: Any) -> bytes:
    """Signed without the library's checks of the header."""

    def encoded(data: bytes) -> bytes:
        return urlsafe_b64encode(data) if pad else url64(data).encode()

    header = {"alg": "RS256", **header}
    text = b".".join([encoded(json.dumps(each).encode()) for each in (header, CLAIMS | changes)])
    return text + b"." + encoded(JWSRegistry.algorithms[header["alg"]].sign(text, key))


def public(key: Any = RSA, **more: Any) -> dict[str, Any]:
    return {name: each for name, each in key.as_dict(private=False).items() if name != "kid"} | more


MODULUS = RSA.public_key.public_numbers().n.to_bytes(256)
ED = OKPKey.generate_key("Ed25519")
A = {"kid": "a"}
ACCEPTED = {
    "Keycloak: a key for encryption too": (
        [public(FOREIGN, **A, use="enc", alg="RSA-OAEP"), public(**A, use="sig", alg="RS256")],
        issued({**A, "typ": "JWT"}, aud=["account", "kafka"], realm_access={"roles": ["a"]}),
    ),
    "Entra ID: thumbprints, and many groups": (
        [public(FOREIGN, kid="b", x5t="b"), public(**A, x5t="a", issuer="https://{tenantid}")],
        issued({**A, "x5t": "a", "nonce": "n" * 43}, nbf=NOW_S, groups=["g" * 36] * 200),
    ),
    "ADFS: only a thumbprint": (
        [*[public(FOREIGN, x5t=f"{n}") for n in range(9)], public(**A, x5t="a")],
        issued({"x5t": "a"}),
    ),
    "Okta, Auth0: RFC 9068": ([public(**A)], issued({**A, "typ": "at+jwt"}, ver=1, scp=["x"])),
    "Cognito: base64 in the id": ([public(kid="a+/=")], issued({"kid": "a+/="})),
    "Google: padding": ([public(**A, n=urlsafe_b64encode(MODULUS).decode())], issued(A)),
    "ordinary base64": ([public(**A, n=b64encode(MODULUS).decode())], issued(A)),
    "a leading zero": ([public(**A, n=url64(b"\0" + MODULUS))], issued(A)),
    "null and empty members": ([public(**A, use=None, alg="", x5c=[], x5t=None)], issued(A)),
    "operations": ([public(**A, key_ops=["verify", "encrypt"], use="sig")], issued(A)),
    "the type as algorithm": ([public(**A, alg="RSA")], issued(A)),
    "broken keys beside it": ([{}, {"kty": "RSA"}, {"kty": "AKP"}, public(**A)], issued(A)),
    "one id, two algorithms": ([public(**A, alg="RS256"), public(**A, alg="PS256")], issued(A)),
    "one id, two types": ([public(EC, **A), public(**A)], issued({**A, "alg": "ES256"}, EC)),
    "no id": ([public(**A), public(FOREIGN, kid="b")], issued({})),
    "certificates in the header": ([public(**A)], issued({**A, "x5c": ["A" * 2000] * 3})),
    "padding in the token": ([public(**A)], issued(A, pad=True)),
    "PSS": ([public(**A)], issued({**A, "alg": "PS512"})),
    "Ed25519": ([public(ED, **A)], issued({**A, "alg": "EdDSA"}, ED)),
    "the issuer's clock is ahead": ([public(**A)], issued(A, iat=NOW_S + 300)),
    "fractions of seconds": ([public(**A)], issued(A, exp=NOW_S + 600.5)),
}
"""Kafka 4.4's BrokerJwtValidator accepts these."""
REFUSED = {
    "a key in the header": ([public(**A)], issued({**A, "jwk": public(FOREIGN)}, FOREIGN)),
    "no id, and a foreign key": ([public(**A), public(kid="b")], issued({}, FOREIGN)),
    "another key's id": ([public(**A), public(FOREIGN, kid="b")], issued({"kid": "b"})),
    "for encryption": ([public(**A, use="enc"), public(EC)], issued(A)),
    "not for verifying": ([public(**A, key_ops=["encrypt"]), public(EC)], issued(A)),
    "for another algorithm": ([public(**A, alg="PS256")], issued(A)),
    "an extension": ([public(**A)], issued({**A, "crit": ["x"], "x": 1})),
    "no end": ([public(**A)], issued(A, exp=float("inf"))),
    "not a number": ([public(**A)], issued(A, exp=float("nan"))),
}


def authenticate_with(listed: list[Any], token: bytes) -> Authenticated:
    keys = IssuerKeys("https://issuer/keys", 1, 1, 1)
    keys.replace(json.dumps({"keys": listed}).encode())
    return authenticate(keys, token)


@pytest.mark.parametrize("name", ACCEPTED)
def test_forms_that_are_accepted(name: str) -> None:
    assert authenticate_with(*ACCEPTED[name]).user == "alice"


@pytest.mark.parametrize("name", REFUSED)
def test_forms_that_are_refused(name: str) -> None:
    with pytest.raises(SaslFailed):
        authenticate_with(*REFUSED[name])
