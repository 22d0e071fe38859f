"""SCRAM, by the example of RFC 7677, and what others than honest clients send."""

import hashlib
import hmac
from base64 import b64decode, b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.cluster.decisions import Pipeline, alter_credentials
from metadata.cluster.image import Cluster, MetadataImage
from metadata.cluster.scram_credentials import ScramMechanism, credential, salted
from partitions.broker.security.sasl.exchange import UNKNOWN, WRONG, Authenticated, SaslFailed
from partitions.broker.security.sasl.scram import ScramExchange
from tests.partitions.broker.security.sasl.scram_example import CHALLENGE, FINAL, FIRST, SIGNATURE

SALT = b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
NONCE = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"


class Users:
    """An image whose users a test changes."""

    def __init__(self) -> None:
        self._pipeline = Pipeline(MetadataImage(cluster=Cluster("c", 3)))
        for mechanism in ScramMechanism:
            self.set("user", "pencil", mechanism)

    def set(
        self, name: str, password: str, mechanism: ScramMechanism = ScramMechanism.SCRAM_SHA_256
    ) -> None:
        keys = credential(mechanism, salted(mechanism, password, SALT, 4096), SALT, 4096)
        made = alter_credentials(self.image(), name, {mechanism: keys}, b"s" * 32)
        self._pipeline.proposed(made)

    def delete(self, name: str) -> None:
        self._pipeline.proposed(alter_credentials(self.image(), name, {1: None}, b""))

    def image(self) -> MetadataImage:
        return self._pipeline.image

    def exchange(self, mechanism: ScramMechanism = ScramMechanism.SCRAM_SHA_256) -> ScramExchange:
        return ScramExchange(mechanism, self.image, NONCE)


@pytest.fixture(scope="module")
def ready() -> Users:
    """For tests that change nothing."""
    return Users()


def final_message(
    first: bytes,
    challenge: bytes,
    password: str,
    mechanism: ScramMechanism = ScramMechanism.SCRAM_SHA_256,
    nonce_prefix: str = "",
) -> bytes:
    """A client's proof, computed as RFC 5802 says."""
    nonce, salt, iterations = (part[2:] for part in challenge.decode().split(","))
    keys = salted(mechanism, password, b64decode(salt), int(iterations))
    client_key = hmac.digest(keys, b"Client Key", mechanism.hash)
    stored = hashlib.new(mechanism.hash, client_key).digest()
    bare = f"c=biws,r={nonce_prefix}{nonce}".encode()
    signed = first.removeprefix(b"n,,") + b"," + challenge + b"," + bare
    signature = hmac.digest(stored, signed, mechanism.hash)
    proof = bytes(a ^ b for a, b in zip(client_key, signature, strict=True))
    return bare + b",p=" + b64encode(proof)


def answer(exchange: ScramExchange, message: bytes) -> bytes:
    found = exchange.respond(message)
    assert isinstance(found, bytes)
    return found


def test_the_example_of_rfc_7677(ready: Users) -> None:
    exchange = ready.exchange()
    assert exchange.respond(FIRST) == CHALLENGE
    accepted = exchange.respond(FINAL)
    assert isinstance(accepted, Authenticated)
    assert (accepted.user, accepted.answer) == ("user", SIGNATURE)


def test_sha_512_and_an_escaped_name() -> None:
    users, mechanism = Users(), ScramMechanism.SCRAM_SHA_512
    users.set("a,b=c", "päss", mechanism)
    exchange = users.exchange(mechanism)
    first = b"n,,n=a=2Cb=3Dc,r=abc"
    accepted = exchange.respond(final_message(first, answer(exchange, first), "päss", mechanism))
    assert isinstance(accepted, Authenticated)
    assert accepted.user == "a,b=c"


def test_an_unknown_user_looks_like_one_with_another_password(ready: Users) -> None:
    salts = {}
    for name, reason in (("user", WRONG), ("ghost", UNKNOWN), ("spirit", UNKNOWN)):
        first = f"n,,n={name},r=abc".encode()
        exchange = ready.exchange()
        challenge = answer(exchange, first)
        assert answer(ready.exchange(), first) == challenge
        salts[name] = challenge.split(b",")[1]
        assert len(salts[name]) == len(salts["user"])
        with pytest.raises(SaslFailed, match=reason):
            exchange.respond(final_message(first, challenge, "guess"))
    assert len(set(salts.values())) == 3


def test_unknown_users_take_no_longer(ready: Users, monkeypatch: pytest.MonkeyPatch) -> None:
    """The work is the same; the time cannot be tested."""
    calls, digest = list[str](), hmac.digest

    def counted(key: bytes, text: bytes, name: str) -> bytes:
        calls.append(name)
        return digest(key, text, name)

    monkeypatch.setattr(hmac, "digest", counted)
    done = []
    for name in ("user", "ghost"):
        answer(ready.exchange(), f"n,,n={name},r=abc".encode())
        done.append(list(calls))
        calls.clear()
    assert done[0] == done[1] != []


def test_the_nonce_may_have_the_clients_own_before_it(ready: Users) -> None:
    exchange = ready.exchange()
    challenge = answer(exchange, FIRST)
    message = final_message(FIRST, challenge, "pencil", nonce_prefix="abc")
    assert isinstance(exchange.respond(message), Authenticated)


def test_a_replay_fails(ready: Users) -> None:
    again = ScramExchange(ScramMechanism.SCRAM_SHA_256, ready.image, "another")
    again.respond(FIRST)
    with pytest.raises(SaslFailed, match="nonce"):
        again.respond(FINAL)


@pytest.mark.parametrize(
    "message",
    [
        *[FIRST[:length] for length in range(len(b"n,,n=user,r=") + 1)],
        b"p=tls-unique,,n=user,r=abc",
        b"n,a=admin,n=user,r=abc",
        b"n,,m=extension,n=user,r=abc",
        b"n,,n=user,r=abc,tokenauth=true",
        b"n,,n=us=er,r=abc",
        b"n,,n=user\0,r=abc",
        b"n,,n=user,r=a bc",
        b"n,,n=user,r=abc\n",
        b"n,,n=\xff,r=abc",
        b"n,,n=" + b"x" * 9000 + b",r=abc",
    ],
)
def test_bad_first_messages(ready: Users, message: bytes) -> None:
    with pytest.raises(SaslFailed):
        ready.exchange().respond(message)


@pytest.mark.parametrize(
    "message",
    [
        *[FINAL[:length] for length in range(0, len(FINAL), 5)],
        FINAL.replace(b"biws", b"eSws"),  # y,,
        FINAL.replace(b"k0", b"k1"),
        FINAL.replace(b"p=dH", b"p=dI"),
        FINAL + b",x=1",
        FIRST,
    ],
)
def test_bad_last_messages(ready: Users, message: bytes) -> None:
    exchange = ready.exchange()
    exchange.respond(FIRST)
    with pytest.raises(SaslFailed):
        exchange.respond(message)


@given(st.lists(st.binary(max_size=60) | st.sampled_from([FIRST, b"n,,n=a,r=b"]), max_size=3))
def test_any_bytes_either_continue_or_fail(ready: Users, messages: list[bytes]) -> None:
    exchange = ready.exchange()
    try:
        for message in messages:
            assert isinstance(exchange.respond(message), bytes)
    except SaslFailed:
        pass


@pytest.mark.parametrize("password", ["crayon", None])
def test_an_authentication_is_no_longer_valid_when_the_password_has_changed(
    password: str | None,
) -> None:
    users = Users()
    exchange = users.exchange()
    exchange.respond(FIRST)
    accepted = exchange.respond(FINAL)
    assert isinstance(accepted, Authenticated)
    users.set("another", "password")
    assert accepted.is_valid()
    if password is None:
        users.delete("user")
    else:
        users.set("user", password)
    assert not accepted.is_valid()
