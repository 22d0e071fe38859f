"""Checks what a user of the store may do.

A failed check raises Refused, and all checks pass while authentication is disabled.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Any, Final

from metadata.store.auth.changes import (
    ACCESSES,
    MEMBER,
    READ,
    READ_WRITE,
    ROOT,
    WRITE,
    Actor,
    AuthErrorReason,
    RequestUser,
)
from metadata.store.auth.table import Auth
from metadata.store.errors import LoginRequired, PermissionDenied
from metadata.store.operations import (
    Compare,
    Delete,
    Grant,
    OpenSession,
    Operation,
    Put,
    Range,
    Revoke,
    Txn,
    shown,
)
from metadata.store.state.leases import LeaseTable

KEPT_MAX: Final = 1_000
"""The caches of permission checks hold at most this many sets of roles, and this many leases."""
STATUS, USERS, ROLES, ROLES_OF_USER, GRANTS_OF_ROLE = range(5)
"""What `KeyPermissions.describe` is asked for."""


class RequiredAccess(Enum):
    """A request needs one of these levels of access, in addition to the permissions on its keys."""

    NOTHING = auto()
    USER = auto()
    ROOT = auto()


class Ranges:
    """A union of key ranges.

    Each range is a key and an end, where the end None means only that key, and b"" all keys from it
    on.
    """

    __slots__ = ("_ends", "_starts")

    def __init__(self, ranges: Iterable[tuple[bytes, bytes | None]]) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []
        for key, end in sorted([(key, key + b"\0" if end is None else end) for key, end in ranges]):
            if self._ends and not self._ends[-1]:
                break
            if not self._ends or self._ends[-1] < key:
                self._starts.append(key)
                self._ends.append(end)
            else:
                self._ends[-1] = end and max(end, self._ends[-1])

    def covers(self, key: bytes, end: bytes | None = None) -> bool:
        """Return whether every possible key of a range is in the union."""
        at = bisect_right(self._starts, key) - 1
        if at < 0:
            return False
        limit = self._ends[at]
        return not limit or (key < limit and (end is None or b"" < end <= limit))


class KeyPermissions:
    """Checks requests against the replicated users and roles."""

    def __init__(self, auth: Auth) -> None:
        self._auth = auth
        self._ranges: dict[tuple[tuple[str, ...], int], Ranges] = {}
        """A cache of the permitted key ranges, by set of roles and kind of access."""
        self._writers: dict[int, str] = {}
        """A cache: for some leases, a user who may write all their keys."""
        auth.on_changed += (self._ranges.clear, self._writers.clear)

    def check(self, actor: Actor, need: RequiredAccess) -> None:
        """Check that the actor is authenticated, or has the role root, if `need` requires that."""
        user = None if need is RequiredAccess.NOTHING else self._limited(actor)
        if user is not None and need is RequiredAccess.ROOT:
            known = user.name in self._auth.users
            reason = AuthErrorReason.DENIED if known else AuthErrorReason.USER_NOT_FOUND
            raise PermissionDenied(f"this needs the role root, which {user.name!r} lacks", reason)

    def _limited(self, actor: Actor) -> RequestUser | None:
        """Return the user whose permissions limit a request from `actor` (its sender). Return None
        if there are no limits: authentication is disabled, or the sender is a member or has the
        role root. Raises LoginRequired."""
        if not self._auth.enabled or actor is MEMBER:
            return None
        if not isinstance(actor, RequestUser):
            raise LoginRequired("this store needs a user and a password", AuthErrorReason.NO_USER)
        account = self._auth.users.get(actor.name)
        if actor.generation and (account is None or account.generation != actor.generation):
            text = f"user {actor.name!r} was removed, or has another password now"
            raise LoginRequired(text, AuthErrorReason.OUTDATED)
        return None if account is not None and ROOT in account.roles else actor

    # --- keys

    def check_read(self, actor: Actor, key: bytes, end: bytes | None) -> None:
        """Raise Refused unless `actor`, the sender of a request, may read or watch this range of
        keys."""
        if user := self._limited(actor):
            self._check_range(user, READ, key, end)

    def check_operation(self, actor: Actor, operation: Operation, leases: LeaseTable) -> None:
        """Check that the actor may perform an operation, including both branches of a transaction.
        While authentication is enabled, every write must pass here before it is applied."""
        user = self._limited(actor)
        if user is None:
            # An unrestricted put may attach a key that the lease's cached writer may not write.
            if self._writers:
                for part in _parts(operation):
                    if type(part) is Put:
                        self._writers.pop(part.lease, None)
            return
        for part in _parts(operation):
            if type(part) is Range or type(part) is Compare:
                self._check_range(user, READ, part.key, part.end)
            elif type(part) is Put or type(part) is Delete:
                self._check_change(user, part, leases)
            elif type(part) is Revoke:
                self._check_lease(user, part.lease, leases)
            elif type(part) is not Grant and type(part) is not OpenSession:
                self.check(user, RequiredAccess.ROOT)

    def _check_change(self, user: RequestUser, change: Put | Delete, leases: LeaseTable) -> None:
        end = change.end if isinstance(change, Delete) else None
        self._check_range(user, WRITE, change.key, end)
        if change.previous:
            self._check_range(user, READ, change.key, end)
        if isinstance(change, Put) and change.lease:
            self._check_lease(user, change.lease, leases)

    def _check_range(self, user: RequestUser, access: int, key: bytes, end: bytes | None) -> None:
        if not self._allowed(user, access).covers(key, end):
            what = "key" if end is None else "all keys of the range from"
            text = f"user {user.name!r} may not {ACCESSES[access]} {what} {shown(key)}"
            raise PermissionDenied(text, AuthErrorReason.DENIED)

    def _allowed(self, user: RequestUser, access: int) -> Ranges:
        account = self._auth.users.get(user.name)
        roles = () if account is None else account.roles
        found = self._ranges.get((roles, access))
        if found is None:
            grants = [each for role in roles for each in self._auth.roles.get(role, ())]
            found = Ranges([each[:2] for each in grants if each.access in (access, READ_WRITE)])
            _keep(self._ranges, (roles, access), found)
        return found

    # --- leases

    def check_renewal(self, actor: Actor, lease: int, leases: LeaseTable) -> None:
        """Raise Refused unless `actor`, the sender of a keep-alive, may renew the lease. That
        requires write access to all keys attached to the lease.

        The result is not cached, because a keep-alive may arrive while a write that attaches more
        keys is half applied.
        """
        user = self._limited(actor)
        if user is not None and self._writers.get(lease) != user.name:
            self._check_keys(user, WRITE, lease, leases)

    def check_listing(self, actor: Actor, listed: Iterable[int], leases: LeaseTable) -> None:
        """Raise Refused unless `actor`, the sender of a request, may list these leases. That
        requires read access to all keys attached to them."""
        if user := self._limited(actor):
            for lease in listed:
                self._check_keys(user, READ, lease, leases)

    def _check_lease(self, user: RequestUser, lease: int, leases: LeaseTable) -> None:
        """Check that the user may write all keys of a lease. Whoever uses a lease can revoke it,
        and thereby delete its keys."""
        if self._writers.get(lease) != user.name:
            self._check_keys(user, WRITE, lease, leases)
            _keep(self._writers, lease, user.name)

    def _check_keys(self, user: RequestUser, access: int, lease: int, leases: LeaseTable) -> None:
        if not all(map(self._allowed(user, access).covers, leases.keys(lease))):
            text = f"a lease has keys that user {user.name!r} may not {ACCESSES[access]}"
            raise PermissionDenied(text, AuthErrorReason.DENIED)

    # --- users and roles

    def describe(self, actor: Actor, what: int, name: str) -> Any:
        """Return the information on users or roles that `what` selects, as plain data. Without the
        role root, users see only themselves and their own roles."""
        auth, user = self._auth, self._limited(actor)
        if user is not None:
            roles = auth.users[user.name].roles if user.name in auth.users else ()
            own = {ROLES_OF_USER: (user.name,), GRANTS_OF_ROLE: roles}
            if name not in own.get(what, ()):
                self.check(user, RequiredAccess.ROOT)
        if what == STATUS:
            return auth.enabled, auth.revision
        if what in (USERS, ROLES):
            return sorted(auth.users if what == USERS else auth.roles)
        if what == ROLES_OF_USER:
            return auth.account(name).roles
        grants = auth.grants(name)
        return [(b"", b"", READ_WRITE)] if name == ROOT else grants


def _parts(operation: Operation) -> Iterator[Operation | Compare]:
    if type(operation) is not Txn:
        yield operation
        return
    yield from operation.conditions
    for each in (*operation.then, *operation.otherwise):
        yield from _parts(each)


def _keep(kept: dict[Any, Any], key: Any, value: Any) -> None:
    if len(kept) >= KEPT_MAX:
        kept.clear()
    kept[key] = value
