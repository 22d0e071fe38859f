"""PLAIN: one message with the password."""

import pytest

from metadata.cluster.scram_credentials import ScramMechanism, credential, salted
from partitions.broker.security.sasl.exchange import UNKNOWN, WRONG, SaslFailed
from partitions.broker.security.sasl.plain import PlainExchange

PASSWORDS = {"alice": "sécret", "bob": "b"}


@pytest.mark.parametrize("message", ["\0alice\0sécret", "alice\0alice\0sécret"])
def test_an_authentication(message: str) -> None:
    assert PlainExchange(PASSWORDS).respond(message.encode()).user == "alice"


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (b"\0alice\0secret", WRONG),
        (b"\0alice\0b", WRONG),
        (b"\0alice\0", WRONG),
        (b"\0carol\0b", UNKNOWN),
        (b"\0carol\0", UNKNOWN),
        (b"\0\xff\0b", UNKNOWN),
        (b"bob\0alice\0b", "act for another"),
        (b"", "malformed"),
        (b"\0alice", "malformed"),
        (b"\0bob\0b\0", "malformed"),
        (b"\0bob\0" + b"b" * 2000, "malformed"),
    ],
)
def test_failures(message: bytes, reason: str) -> None:
    with pytest.raises(SaslFailed, match=reason):
        PlainExchange(PASSWORDS).respond(message)


@pytest.mark.parametrize("message", [b"\0unset\0", b"\0\0b"])
def test_empty_names_and_passwords_are_never_right(message: bytes) -> None:
    with pytest.raises(SaslFailed):
        PlainExchange({"unset": "", "": "b"}).respond(message)


def test_a_listed_users_change_by_a_request_holds() -> None:
    replaced = {}
    exchange, mechanism = PlainExchange(PASSWORDS, replaced.get), ScramMechanism.SCRAM_SHA_512
    connected = exchange.respond(b"\0bob\0b")
    keys = credential(mechanism, salted(mechanism, "new", b"salt", 1), b"salt", 1)
    replaced["bob"] = replaced["carol"] = (None, keys)
    assert not connected.is_valid()
    assert exchange.respond(b"\0bob\0new").run().is_valid()
    with pytest.raises(SaslFailed, match="changed by a request"):
        exchange.respond(b"\0bob\0b").run()
    with pytest.raises(SaslFailed, match=UNKNOWN):
        exchange.respond(b"\0carol\0new")
    replaced["bob"] = (None, None)
    with pytest.raises(SaslFailed, match="deleted by a request"):
        exchange.respond(b"\0bob\0b").run()
