"""The client's side of SCRAM, by the example of RFC 7677, and with false servers."""

import pytest

from metadata.cluster.scram_credentials import ScramMechanism
from partitions.clients.kafka.security.scram import FalseServer, authenticate
from tests.partitions.broker.security.sasl.scram_example import CHALLENGE, FINAL, FIRST, SIGNATURE

NONCE = "rOprNGfwEbeRWgbNEkqO"


def test_the_example() -> None:
    client = authenticate(ScramMechanism.SCRAM_SHA_256, "user", "pencil", NONCE)
    assert next(client) == FIRST
    assert client.send(CHALLENGE) == FINAL
    with pytest.raises(StopIteration):
        client.send(SIGNATURE)


def test_names_with_special_characters() -> None:
    assert (
        next(authenticate(ScramMechanism.SCRAM_SHA_512, "a=b,c", "p", "x")) == b"n,,n=a=3Db=2Cc,r=x"
    )


@pytest.mark.parametrize(
    "challenge",
    [
        b"",
        b"\xff",
        b"r=other,s=AAAA,i=4096",
        f"r={NONCE},s=AAAA,i=4096".encode(),
        f"r={NONCE}x,s=AAAA,i=0".encode(),
        f"r={NONCE}x,s=AAAA,i=2000000000".encode(),
        f"r={NONCE}x,s=A,i=4096".encode(),
        f"r={NONCE}x,s=AAAA,i=many".encode(),
    ],
)
def test_a_false_first_message(challenge: bytes) -> None:
    client = authenticate(ScramMechanism.SCRAM_SHA_256, "user", "pencil", NONCE)
    next(client)
    with pytest.raises(FalseServer):
        client.send(challenge)


@pytest.mark.parametrize("signature", [b"", b"v=", SIGNATURE.swapcase(), b"e=other-error"])
def test_a_server_that_does_not_know_the_password(signature: bytes) -> None:
    client = authenticate(ScramMechanism.SCRAM_SHA_256, "user", "pencil", NONCE)
    next(client)
    client.send(CHALLENGE)
    with pytest.raises(FalseServer):
        client.send(signature)
