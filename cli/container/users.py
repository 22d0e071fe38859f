"""Turns the users in a container's variables into credentials, so that the broker needs no
passwords for SCRAM. `metadata.cluster.decisions.listed_users` has the rules."""

import secrets
from collections.abc import Sequence

from cli.container.settings import Container
from metadata.cluster import listed_users
from metadata.cluster.errors import RecordError
from metadata.cluster.listed_users import ListedUser, UserList
from metadata.cluster.quorum.first_users import read_first_users
from metadata.cluster.quorum.user_list import read_user_list, write_user_list
from metadata.cluster.records import ConfigSet, FirstUser, ScramCredential, ScramCredentialSet
from metadata.cluster.scram_credentials import (
    ITERATIONS_USUAL,
    NUMBERS,
    SALT_BYTES,
    ScramMechanism,
    credential,
    matches,
    salted,
)
from partitions.clients.tools.provisioning.first_users import first_users
from raftlog.disk.fs import OsFileSystem
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger


def first_credentials(container: Container) -> tuple[ScramCredentialSet, ...]:
    """Return the SCRAM credentials of a new cluster's first users. Raises Failed if one is
    invalid."""
    passwords = {**container.users, **container.first_user}
    texts = [f'SCRAM-SHA-{bits}=[name="{name}"]' for name in passwords for bits in (256, 512)]
    return first_users(texts, "new", passwords.__getitem__)


def first_records(container: Container, cluster_id: str) -> tuple[FirstUser, ...]:
    """Return the credentials of a new cluster's first users, and the records of their origin."""
    records: list[FirstUser] = [*first_credentials(container)]
    for name, credentials in _by_user(records).items():
        if name in container.first_user:
            records.append(ConfigSet(*listed_users.ORIGINS, name, listed_users.ONCE))
        else:
            digest = listed_users.password_digest(cluster_id, name, container.users[name])
            records.append(listed_users.origin_record(ListedUser(name, digest, credentials)))
            records.append(ConfigSet(*listed_users.list_of(container.node), name, digest))
    return tuple(records)


def write_list(container: Container, cluster_id: str) -> None:
    """Write the list that the broker reports to the controller, if it has changed."""
    fs = OsFileSystem(container.data)
    try:
        first = read_first_users(fs)
    except RecordError, Misconfigured:  # The broker reports it.
        return
    # Only an earlier release has left first users without an origin.
    unknown = {} if any(isinstance(each, ConfigSet) for each in first) else _by_user(first)
    unknown = {name: keys for name, keys in unknown.items() if name not in container.first_user}
    before = read_user_list(fs)
    known = {(each.name, each.digest): each for each in before.users} if before else {}
    users = []
    for name, password in container.users.items():
        digest = listed_users.password_digest(cluster_id, name, password)
        original = unknown.pop(name, ())
        users.append(
            known.get((name, digest)) or ListedUser(name, digest, _credentials(password, original))
        )
    fingerprints = {name: listed_users.fingerprint(keys) for name, keys in unknown.items()}
    if (now := UserList(tuple(users), fingerprints)) != before:
        try:
            write_user_list(fs, now)
        except OSError as error:  # A broker with a full disk must still start.
            get_logger().error(
                "SCRAM does not follow KAFKA_CLIENT_USERS: free some space, and restart",
                reason=f"{container.data}: {error.strerror}",
            )


def _by_user(records: Sequence[FirstUser]) -> dict[str, tuple[ScramCredential, ...]]:
    found: dict[str, dict[int, ScramCredential]] = {}
    for each in records:
        if isinstance(each, ScramCredentialSet) and each.mechanism in NUMBERS and each.credential:
            found.setdefault(each.user, {})[each.mechanism] = each.credential
    # A container gives each user both mechanisms.
    complete = {name: keys for name, keys in found.items() if keys.keys() == NUMBERS}
    return {name: tuple([keys[x] for x in ScramMechanism]) for name, keys in complete.items()}


def _credentials(
    password: str, original: tuple[ScramCredential, ...]
) -> tuple[ScramCredential, ...]:
    """Return a first user's original credentials if they are for this password, since the
    controller recognizes the user by them. Otherwise derive new ones."""
    if original and matches(ScramMechanism.SCRAM_SHA_256, password, original[0]):
        return original
    made = []
    for mechanism in ScramMechanism:
        salt = secrets.token_bytes(SALT_BYTES)
        keys = salted(mechanism, password, salt, ITERATIONS_USUAL)
        made.append(credential(mechanism, keys, salt, ITERATIONS_USUAL))
    return tuple(made)
