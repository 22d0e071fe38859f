"""Changing the passwords of users (Kafka's AlterUserScramCredentials)."""

from collections.abc import Mapping
from typing import Final

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import SECURITY, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ScramCredential, ScramCredentialSet
from metadata.cluster.scram_credentials import (
    ITERATIONS_MAX,
    ITERATIONS_MIN,
    NOBODY,
    NUMBERS,
    ScramMechanism,
)

NAME_CHARACTERS_MAX: Final = 1_000
CREDENTIALS_MAX: Final = 100_000
"""A cluster has at most this many credentials, because every broker keeps them in memory."""


def alter_credentials(
    image: MetadataImage,
    user: str,
    changes: Mapping[int, ScramCredential | None],
    secret: bytes,
) -> Decision[str]:
    """Set a user's SCRAM credentials atomically, by mechanism. None deletes a credential.

    `secret` is 32 random bytes. When the cluster gets its first credential, they are stored in a
    placeholder credential (`NOBODY`), from which brokers derive fake salts for unknown users.
    Raises RESOURCE_NOT_FOUND, UNSUPPORTED_SASL_MECHANISM or UNACCEPTABLE_CREDENTIAL.
    """
    require_level(image, SECURITY, "SCRAM credentials")
    added = 0
    for mechanism, credential in changes.items():
        if mechanism not in NUMBERS:
            raise MetadataError(
                ErrorCode.UNSUPPORTED_SASL_MECHANISM,
                f"mechanism {mechanism} is neither SCRAM-SHA-256 (1) nor SCRAM-SHA-512 (2)",
            )
        if credential is not None:
            _check(user, credential)
            added += (user, mechanism) not in image.credentials
        elif (user, mechanism) not in image.credentials:
            title = ScramMechanism(mechanism).title
            text = f"user {user[:80]!r} has no credential for {title}"
            raise MetadataError(ErrorCode.RESOURCE_NOT_FOUND, text)
    if added and len(image.credentials) + added > CREDENTIALS_MAX:
        raise _unacceptable(f"a cluster can have at most {CREDENTIALS_MAX} credentials")
    records = tuple(
        [ScramCredentialSet(user, int(number), made) for number, made in changes.items()]
    )
    return Decision((*_nobody(image, changes, secret), *records), user)


def _check(user: str, credential: ScramCredential) -> None:
    if not 0 < len(user) <= NAME_CHARACTERS_MAX or "\0" in user:
        raise _unacceptable(f"a user's name must have 1 to {NAME_CHARACTERS_MAX} characters")
    if not ITERATIONS_MIN <= credential.iterations <= ITERATIONS_MAX:
        raise _unacceptable(
            f"{credential.iterations} iterations, but the valid range is "
            f"{ITERATIONS_MIN} to {ITERATIONS_MAX}"
        )


def _nobody(
    image: MetadataImage, changes: Mapping[int, ScramCredential | None], secret: bytes
) -> tuple[ScramCredentialSet, ...]:
    """Return the record that creates the placeholder SCRAM credential `NOBODY`, or nothing if it
    exists or no credential is being set.

    Brokers use the placeholder when an unknown user authenticates. It copies the salt and
    iterations of the real credential in `changes`, so that it looks real.
    """
    given = [credential for credential in changes.values() if credential is not None]
    if not given or NOBODY in image.credentials:
        return ()
    return (ScramCredentialSet(*NOBODY, given[0]._replace(stored_key=secret, server_key=secret)),)


def _unacceptable(message: str) -> MetadataError:
    return MetadataError(ErrorCode.UNACCEPTABLE_CREDENTIAL, message)
