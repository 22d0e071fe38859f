"""GSSAPI: the messages around those of Kerberos, which are plain text here."""

import pytest

from partitions.broker.security.sasl.exchange import Authenticated, SaslFailed
from partitions.broker.security.sasl.gssapi import NO_PROTECTION, GssapiExchange


class Kerberos:
    """Has `answers` for the client's tokens; a signature is a star."""

    def __init__(self, *answers: bytes) -> None:
        self._answers = list(answers)
        self.complete = False

    def step(self, token: bytes) -> bytes:
        if token != b"token":
            raise SaslFailed("Kerberos")
        answer = self._answers.pop(0)
        self.complete = not self._answers
        return answer

    def principal(self) -> str:
        return "alice@R"

    def wrap(self, message: bytes) -> bytes:
        return b"*" + message

    def unwrap(self, message: bytes) -> bytes:
        if not message.startswith(b"*"):
            raise SaslFailed("Kerberos")
        return message[1:]


def run(
    kerberos: Kerberos, *messages: bytes, user: str | None = "alice"
) -> list[bytes | Authenticated]:
    """The answers to a client's messages."""
    exchange = GssapiExchange(kerberos, {"alice@R": user}.get)
    return [exchange.respond(message).run() for message in messages]


@pytest.mark.parametrize(
    ("answers", "messages"),
    [
        ([b""], [b"token"]),
        ([b"proof"], [b"token", b""]),
        ([b"more", b"proof"], [b"token", b"token", b""]),
    ],
)
def test_an_authentication(answers: list[bytes], messages: list[bytes]) -> None:
    choice = b"*" + NO_PROTECTION + b"kafka@localhost"
    expected = [*filter(None, answers), b"*" + NO_PROTECTION, Authenticated("alice", None)]
    assert run(Kerberos(*answers), *messages, choice) == expected


@pytest.mark.parametrize(
    ("messages", "reason"),
    [
        ([b"junk"], "Kerberos"),
        ([b"token", b"more"], "malformed"),
        ([b"token", b"", NO_PROTECTION], "Kerberos"),
        ([b"token", b"", b"*"], "protected"),
        ([b"token", b"", b"*\2\0\0\0"], "protected"),
    ],
)
def test_failures(messages: list[bytes], reason: str) -> None:
    with pytest.raises(SaslFailed, match=reason):
        run(Kerberos(b"proof"), *messages)


def test_a_principal_without_a_name() -> None:
    with pytest.raises(SaslFailed, match=r"principal\.to\.local\.rules") as refused:
        run(Kerberos(b""), b"token", b"*" + NO_PROTECTION, user=None)
    assert refused.value.user == "alice@R"
