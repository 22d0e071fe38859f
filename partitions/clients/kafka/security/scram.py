"""Implements the client's side of SCRAM (RFC 5802). The broker's is
`partitions.broker.security.sasl.scram`."""

import hmac
from base64 import b64decode, b64encode
from collections.abc import Generator
from typing import Final

from metadata.cluster.scram_credentials import ScramMechanism, credential, salted

ITERATIONS_MAX: Final = 1_000_000
"""About half a second of hashing. A malicious server could ask for any count."""


class FalseServer(Exception):
    """The server does not know the user's password, or does not follow the protocol."""


def authenticate(
    mechanism: ScramMechanism, user: str, password: str, nonce: str
) -> Generator[bytes, bytes]:
    """Yield the client's SCRAM messages and receive the server's, or raise FalseServer.

    `nonce` must be random printable characters without a comma.
    """
    name = user.replace("=", "=3D").replace(",", "=2C")
    bare = f"n={name},r={nonce}"
    answer = yield f"n,,{bare}".encode()
    fields = _fields(answer)
    try:
        salt, iterations = b64decode(fields["s"], validate=True), int(fields["i"])
        whole = fields["r"]
    except KeyError, ValueError:
        raise FalseServer("the server's first message is malformed") from None
    if not whole.startswith(nonce) or whole == nonce or not 0 < iterations <= ITERATIONS_MAX:
        raise FalseServer("the server's first message has an invalid nonce or number of iterations")
    secret = salted(mechanism, password, salt, iterations)
    keys = credential(mechanism, secret, salt, iterations)
    last = f"c=biws,r={whole}"  # `n,,` in base64
    signed = b",".join([bare.encode(), answer, last.encode()])
    client_key = hmac.digest(secret, b"Client Key", mechanism.hash)
    signature = hmac.digest(keys.stored_key, signed, mechanism.hash)
    proof = bytes([a ^ b for a, b in zip(client_key, signature, strict=True)])
    answer = yield f"{last},p={b64encode(proof).decode()}".encode()
    expected = b64encode(hmac.digest(keys.server_key, signed, mechanism.hash))
    if not hmac.compare_digest(_fields(answer).get("v", "").encode(), expected):
        raise FalseServer("the server's signature shows that it does not know the password")


def _fields(message: bytes) -> dict[str, str]:
    """Parse a SCRAM message into its attribute values, keyed by their one-letter names."""
    parts = message.decode("utf-8", "replace").split(",")
    return {part[:1]: part[2:] for part in parts if part[1:2] == "="}
