"""Records which SCRAM users come from the list in a container's variables (KAFKA_CLIENT_USERS).

A *listed* user follows that list until somebody changes or deletes its credentials by other means.
The records are settings of resources that no client can name, and that earlier releases keep and
ignore. So they need no feature level.

| Resource | Key | Value |
|---|---|---|
| `ORIGINS` | a user | its password's digest and its credentials' fingerprint; or `ONCE` |
| `list_of(node)` | a user | the password's digest in that broker's latest list |
| `REPORTERS` | a broker that has reported a list | empty |
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from metadata.cluster.records import ConfigResource, ConfigResourceType, ConfigSet, ScramCredential
from metadata.cluster.scram_credentials import ITERATIONS_USUAL, ScramMechanism, salted

if TYPE_CHECKING:  # A health check needs only the limits, and starts sooner without the image.
    from metadata.cluster.image import MetadataImage

USERS_MAX: Final = 2_000
NAME_CHARACTERS_MAX: Final = 249
ORIGINS: Final = ConfigResource(ConfigResourceType.BROKER, "listed-users")
REPORTERS: Final = ConfigResource(ConfigResourceType.BROKER, "listing-brokers")
ONCE: Final = "once"
"""The origin of a first user who never follows a list (QUORATE_FIRST_USER)."""

type Credentials = Sequence[ScramCredential | None]
"""A user's credential for each `ScramMechanism`, in that order."""


class ListedUser(NamedTuple):
    """One entry of a container's list."""

    name: str
    digest: str
    """The result of `password_digest`."""
    credentials: tuple[ScramCredential, ...]


class UserList(NamedTuple):
    """What a container's broker reports at its start."""

    users: tuple[ListedUser, ...]
    unknown: Mapping[str, str]
    """The fingerprints of unlisted first users, by name, if an earlier release has formatted the
    volume. It did not record which variable gave them."""


def list_of(node: int) -> ConfigResource:
    """Return the resource with a broker's latest list."""
    return ConfigResource(ConfigResourceType.BROKER, f"listed-by-{node}")


def password_digest(cluster_id: str, user: str, password: str) -> str:
    """Return a text that is equal on all brokers which list this password. It is as slow to guess
    from as a credential, and takes milliseconds."""
    salt = f"{cluster_id} {user}".encode()
    slow = salted(ScramMechanism.SCRAM_SHA_256, password, salt, ITERATIONS_USUAL)
    return hashlib.sha256(slow).hexdigest()[:32]


def stored(image: MetadataImage, user: str) -> Credentials:
    """Return the credentials that a user has."""
    return tuple([image.credentials.get((user, each)) for each in ScramMechanism])


def fingerprint(credentials: Credentials) -> str:
    """Return a text that changes whenever a credential is set or deleted."""
    keys = b" ".join([each.stored_key if each else b"" for each in credentials])
    return hashlib.sha256(keys).hexdigest()[:32]


def origin_record(user: ListedUser) -> ConfigSet:
    """Return the record that says that a user's credentials are those of the list."""
    return ConfigSet(*ORIGINS, user.name, f"{user.digest} {fingerprint(user.credentials)}")


def followed_digest(image: MetadataImage, user: str) -> str | None:
    """Return the digest of a user's password if the user follows the list, and otherwise None."""
    digest, _, expected = image.config(ORIGINS).get(user, "").partition(" ")
    return digest if expected and expected == fingerprint(stored(image, user)) else None


def replaced(image: MetadataImage, user: str) -> Credentials | None:
    """Return the credentials of a listed user who was changed or deleted by other means, or None
    for any other user."""
    if image.config(ORIGINS).get(user, ONCE) == ONCE or followed_digest(image, user):
        return None
    return stored(image, user)
