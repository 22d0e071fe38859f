"""Converts users and roles to and from etcd's snapshot files, which omit tokens."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from google.protobuf.message import DecodeError

from metadata.store.auth.changes import NAME, READ, READ_WRITE, PasswordHash
from metadata.store.auth.table import Auth, RangeGrant, StoreAccount
from metadata.store.errors import TooLarge
from metadata.store.etcd.bbolt.pages import Pair
from metadata.store.etcd.messages import Permission, Role, User, UserAddOptions

AUTH: Final = b"auth"
USERS: Final = b"authUsers"
ROLES: Final = b"authRoles"
ENABLED, REVISION = b"authEnabled", b"authRevision"
"""The bucket `auth` has these two keys."""
_REVISION_BYTES: Final = 8
_REVISION_MAX: Final = 2**62


def permission_of(key: bytes, end: bytes | None, access: int) -> Any:
    """Convert a role's access to a key range into etcd's `Permission` message."""
    return Permission(permType=access, key=key, range_end=b"" if end is None else end or b"\0")


def auth_buckets(auth: Auth) -> dict[bytes, list[Pair]]:
    """Return the snapshot's auth buckets, or none if the store never had a user or a role."""
    if not auth.changes:
        return {}
    users = [
        User(
            name=name.encode(),
            password=account.password or b"",
            roles=account.roles,
            options=UserAddOptions(no_password=account.password is None),
        )
        for name, account in sorted(auth.users.items())
    ]
    roles = [
        Role(name=name.encode(), keyPermission=[permission_of(*each) for each in grants])
        for name, grants in sorted(auth.roles.items())
    ]
    return {
        AUTH: [
            (ENABLED, bytes([auth.enabled])),
            (REVISION, auth.revision.to_bytes(_REVISION_BYTES)),
        ],
        USERS: [(each.name, each.SerializeToString()) for each in users],
        ROLES: [(each.name, each.SerializeToString()) for each in roles],
    }


def read_auth(bucket: Callable[[bytes], Iterable[Pair]], auth: Auth) -> None:
    """Load a snapshot's users and roles into an empty `auth`.

    Raises ValueError with the name of any user or role that the store cannot hold.
    """
    fields = dict(bucket(AUTH))
    auth.enabled = fields.get(ENABLED) == b"\1"
    auth.revision = min(_REVISION_MAX, max(1, int.from_bytes(fields.get(REVISION, b""))))
    for name, kind, add in ((USERS, User, _add_user), (ROLES, Role, _add_role)):
        for key, value in bucket(name):
            try:
                add(auth, NAME.unpack(key.decode()), kind.FromString(value))
            except (ValueError, DecodeError, TooLarge) as error:
                raise ValueError(f"{kind.__name__.lower()} {key[:80]!r}: {error}") from error
    auth.changes = int(auth.enabled or bool(auth.users or auth.roles))


def _add_user(auth: Auth, name: str, user: Any) -> None:
    password = None if user.options.no_password else PasswordHash().unpack(user.password)
    auth.set_user(name, StoreAccount(password, 1, tuple(sorted({*user.roles}))))


def _add_role(auth: Auth, name: str, role: Any) -> None:
    ends = {b"": None, b"\0": b""}
    grants = [
        RangeGrant(each.key, ends.get(each.range_end, each.range_end), each.permType)
        for each in role.keyPermission
        if READ <= each.permType <= READ_WRITE  # others allow nothing
    ]
    auth.set_role(name, tuple(grants))
