"""Derives the SCRAM keys (RFC 5802) that the metadata stores in place of passwords."""

import hashlib
import hmac
from collections.abc import Container
from enum import IntEnum
from typing import Final

from metadata.cluster.records import ScramCredential

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
"""The limits on SCRAM's iterations are Kafka's. A client computes them at each authentication."""
ITERATIONS_USUAL: Final = 15_000
"""RFC 7677 suggests this many iterations for clients other than phones. Kafka's tools choose the
minimum."""
SALT_BYTES: Final = 24
SALT_BYTES_MAX: Final = 256


class ScramMechanism(IntEnum):
    """The variants of SCRAM, with Kafka's numbers."""

    SCRAM_SHA_256 = 1
    SCRAM_SHA_512 = 2

    @property
    def title(self) -> str:
        """The name in SASL, such as SCRAM-SHA-256."""
        return self.name.replace("_", "-")

    @property
    def hash(self) -> str:
        """The hash function, as `hashlib` calls it."""
        return self.title.removeprefix("SCRAM-").replace("-", "").lower()


NUMBERS: Final = frozenset(ScramMechanism)
BY_TITLE: Final = {mechanism.title: mechanism for mechanism in ScramMechanism}
NOBODY: Final = ("*", 0)
"""The key of a placeholder credential, which is created with the first user.

Brokers derive the fake salts of unknown users from its secret, so all brokers send the same ones.
"""


def digest_bytes(mechanism: ScramMechanism) -> int:
    """Return the length in bytes of the mechanism's salted passwords and keys."""
    return hashlib.new(mechanism.hash).digest_size


def salted(mechanism: ScramMechanism, password: str, salt: bytes, iterations: int) -> bytes:
    """Compute the salted password, which clients send instead of a new password. This takes
    milliseconds."""
    return hashlib.pbkdf2_hmac(mechanism.hash, password.encode(), salt, iterations)


def credential(
    mechanism: ScramMechanism, salted_password: bytes, salt: bytes, iterations: int
) -> ScramCredential:
    """Derive the credential that a broker stores from a salted password."""
    client_key = hmac.digest(salted_password, b"Client Key", mechanism.hash)
    return ScramCredential(
        salt,
        iterations,
        hashlib.new(mechanism.hash, client_key).digest(),
        hmac.digest(salted_password, b"Server Key", mechanism.hash),
    )


def matches(mechanism: ScramMechanism, password: str, keys: ScramCredential) -> bool:
    """Return whether a credential was derived from this password. This takes milliseconds."""
    salt, iterations = keys.salt, keys.iterations
    made = credential(mechanism, salted(mechanism, password, salt, iterations), salt, iterations)
    return hmac.compare_digest(made.stored_key, keys.stored_key)


def has_password(credentials: Container[tuple[str, int]], user: str) -> bool:
    """Return whether a user has credentials for any SCRAM mechanism."""
    return any((user, mechanism) in credentials for mechanism in ScramMechanism)
