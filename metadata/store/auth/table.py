"""Users, roles and tokens, as part of the store's replicated state."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from metadata.store.auth import changes
from metadata.store.auth.changes import ROOT, AddToken, AuthErrorReason, ChangeAuth
from metadata.store.errors import AuthRefused, LoginFailed, TooLarge

BYTES_MAX: Final = 4 * 1024 * 1024
"""All users and roles together may have this size. Each name and each permission counts ITEM_BYTES
in addition to its length."""
ITEM_BYTES: Final = 64
TOKENS_MAX: Final = 20_000
"""Beyond this many tokens, the oldest one is evicted, and its client authenticates again."""
_HEAD, _USER, _ROLE, _TOKEN = range(4)


class StoreAccount(NamedTuple):
    """What the store keeps about one user."""

    password: bytes | None
    """The hash. With None, the user can only authenticate with a certificate; b"" matches no
    password."""
    generation: int
    """Changes with the password, which invalidates authentications with the former one."""
    roles: tuple[str, ...] = ()
    """Sorted."""


class RangeGrant(NamedTuple):
    """A role's read or write access to a range of keys."""

    key: bytes
    end: bytes | None
    access: int


class Token(NamedTuple):
    """For whom and when a token of etcd's API was issued."""

    user: str
    generation: int
    issued_ms: int


class Auth:
    """The replicated table of users, roles and tokens.

    Values are replaced, never mutated, so a snapshot can keep references to them.
    """

    def __init__(self) -> None:
        self.on_changed: list[Callable[[], None]] = []
        """Called after each change of users or roles."""
        self._clear()

    def _clear(self) -> None:
        self.enabled = False
        self.revision = 1
        """etcd's auth revision, which counts the changes of users and roles."""
        self.changes = 0
        """The number of all changes of the table, including new tokens."""
        self.users: dict[str, StoreAccount] = {}
        self.roles: dict[str, tuple[RangeGrant, ...]] = {}
        self.tokens: dict[bytes, Token] = {}
        """By their SHA-256, the oldest first."""
        self._bytes = 0

    def account(self, name: str) -> StoreAccount:
        """Return a user's account. Raises AuthRefused if there is no such user."""
        if name not in self.users:
            raise AuthRefused(f"there is no user {name!r}", AuthErrorReason.USER_NOT_FOUND)
        return self.users[name]

    def grants(self, role: str) -> tuple[RangeGrant, ...]:
        """Return a role's permissions. Raises AuthRefused if there is no such role."""
        if role not in self.roles:
            raise AuthRefused(f"there is no role {role!r}", AuthErrorReason.ROLE_NOT_FOUND)
        return self.roles[role]

    def add_token(self, token: AddToken) -> int:
        """Register a token, and return the new value of `changes`. Raises Refused if the user's
        password has changed since it was checked."""
        self.check_enabled()
        account = self.users.get(token.user)
        if account is None or account.generation != token.generation:
            raise LoginFailed(
                "the password was changed during the authentication", AuthErrorReason.WRONG_PASSWORD
            )
        if len(self.tokens) >= TOKENS_MAX:
            del self.tokens[next(iter(self.tokens))]
        self.tokens[token.digest] = Token(*token[1:])
        self.changes += 1
        return self.changes

    def check_enabled(self) -> None:
        """Raise AuthRefused unless authentication is enabled."""
        if not self.enabled:
            raise AuthRefused("authentication is not enabled", AuthErrorReason.NOT_ENABLED)

    # --- changes: each returns False if etcd's revision stays

    def change(self, change: ChangeAuth) -> bool:
        """Apply a change of users or roles, or raise Refused before anything is changed.

        Return True, except when the change tries to set a password for a user who was created
        without one. Such a user stays without a password, as in etcd.
        """
        if _ACTIONS[change.action](self, change) is not False:
            self.revision += 1
        self.changes += 1
        self._changed()
        return change.action != changes.SET_PASSWORD or self.users[change.user].password is not None

    def _changed(self) -> None:
        for callback in self.on_changed:
            callback()

    def _enable(self, change: ChangeAuth) -> bool:
        if ROOT not in self.users:
            raise AuthRefused(
                "to enable authentication, add the user root first", AuthErrorReason.NO_ROOT_USER
            )
        if ROOT not in self.users[ROOT].roles:
            raise AuthRefused(
                "to enable authentication, grant the role root to the user root first",
                AuthErrorReason.NO_ROOT_ROLE,
            )
        self.enabled = True
        return False

    def _disable(self, change: ChangeAuth) -> bool:
        was, self.enabled, self.tokens = self.enabled, False, {}
        return was

    def _add_user(self, change: ChangeAuth) -> None:
        if not change.user:
            raise AuthRefused("a user needs a name", AuthErrorReason.NO_USER)
        if change.user in self.users:
            raise AuthRefused(f"user {change.user!r} already exists", AuthErrorReason.USER_EXISTS)
        self.set_user(change.user, StoreAccount(change.password, self.changes + 1))

    def _remove_user(self, change: ChangeAuth) -> None:
        self._keep_root(change.user == ROOT)
        self._bytes -= _user_bytes(change.user, self.account(change.user))
        del self.users[change.user]

    def _set_password(self, change: ChangeAuth) -> None:
        """Replace a user's password. A user who was added without one stays without one, as in
        etcd."""
        account = self.account(change.user)
        password = None if account.password is None else change.password or b""
        self.set_user(change.user, StoreAccount(password, self.changes + 1, account.roles))

    def _grant_role(self, change: ChangeAuth) -> bool:
        account = self.account(change.user)
        if change.role != ROOT:
            self.grants(change.role)
        self.set_user(
            change.user, account._replace(roles=tuple(sorted({*account.roles, change.role})))
        )
        return change.role not in account.roles

    def _revoke_role(self, change: ChangeAuth) -> None:
        self._keep_root(change.user == change.role == ROOT)
        if change.role not in self.account(change.user).roles:
            text = f"user {change.user!r} does not have the role {change.role!r}"
            raise AuthRefused(text, AuthErrorReason.ROLE_NOT_GRANTED)
        self._take_role(change.user, change.role)

    def _take_role(self, user: str, role: str) -> None:
        account = self.users[user]
        self.set_user(user, account._replace(roles=tuple([r for r in account.roles if r != role])))

    def _add_role(self, change: ChangeAuth) -> None:
        if not change.role:
            raise AuthRefused("a role needs a name", AuthErrorReason.EMPTY_ROLE)
        if change.role in self.roles:
            raise AuthRefused(f"role {change.role!r} already exists", AuthErrorReason.ROLE_EXISTS)
        self.set_role(change.role, ())

    def _remove_role(self, change: ChangeAuth) -> None:
        self._keep_root(change.role == ROOT)
        self._bytes -= _role_bytes(change.role, self.grants(change.role))
        del self.roles[change.role]
        for name in [name for name, account in self.users.items() if change.role in account.roles]:
            self._take_role(name, change.role)

    def _grant_permission(self, change: ChangeAuth) -> None:
        if not change.key or (change.end and change.end <= change.key):
            raise AuthRefused("the range of a permission has no keys", AuthErrorReason.INVALID)
        grants = {each[:2]: each for each in self.grants(change.role)}
        grants[change.key, change.end] = RangeGrant(change.key, change.end, change.access)
        self.set_role(change.role, tuple(sorted(grants.values(), key=lambda each: each.key)))

    def _revoke_permission(self, change: ChangeAuth) -> None:
        grants = self.grants(change.role)
        others = tuple([each for each in grants if each[:2] != (change.key, change.end)])
        if len(others) == len(grants):
            text = f"role {change.role!r} has no permission for exactly this range"
            raise AuthRefused(text, AuthErrorReason.PERMISSION_NOT_GRANTED)
        self.set_role(change.role, others)

    def _keep_root(self, affected: bool) -> None:
        if affected and self.enabled:
            text = "while authentication is enabled, the user root and its role root have to stay"
            raise AuthRefused(text, AuthErrorReason.INVALID)

    def set_user(self, name: str, account: StoreAccount) -> None:
        """Add or replace a user. Raises TooLarge."""
        old = self.users.get(name)
        self._grow(_user_bytes(name, account) - (0 if old is None else _user_bytes(name, old)))
        self.users[name] = account

    def set_role(self, name: str, grants: tuple[RangeGrant, ...]) -> None:
        """Add or replace a role. Raises TooLarge."""
        old = self.roles.get(name)
        self._grow(_role_bytes(name, grants) - (0 if old is None else _role_bytes(name, old)))
        self.roles[name] = grants

    def _grow(self, size: int) -> None:
        if self._bytes + size > BYTES_MAX:
            raise TooLarge(
                f"the change is too large: users and roles may have {BYTES_MAX} bytes together",
                BYTES_MAX,
            )
        self._bytes += size

    # --- as a whole

    def captured(self, *, tokens: bool = True) -> list[Sequence[Any]]:
        """Return the table as rows for a snapshot. The list is empty if nothing was ever
        changed."""
        if not self.changes:
            return []
        return [
            (_HEAD, self.enabled, self.revision, self.changes),
            *[(_USER, *pair) for pair in self.users.items()],
            *[(_ROLE, *pair) for pair in self.roles.items()],
            *[(_TOKEN, *pair) for pair in self.tokens.items() if tokens],
        ]

    def restore(self, rows: Iterable[Sequence[Any]]) -> None:
        """Replace the table with rows that `captured` has returned."""
        self._clear()
        for kind, *fields in rows:
            if kind == _HEAD:
                self.enabled, self.revision, self.changes = fields
            elif kind == _USER:
                name, (password, generation, roles) = fields
                self.set_user(name, StoreAccount(password, generation, tuple(roles)))
            elif kind == _ROLE:
                self.set_role(fields[0], tuple([RangeGrant(*each) for each in fields[1]]))
            else:
                self.tokens[fields[0]] = Token(*fields[1])
        self._changed()


def row_bytes(row: Sequence[Any]) -> int:
    """Estimate the size of a row that `Auth.captured` has returned."""
    if row[0] == _USER:
        return _user_bytes(*row[1:])
    return _role_bytes(*row[1:]) if row[0] == _ROLE else ITEM_BYTES


def _user_bytes(name: str, account: StoreAccount) -> int:
    return ITEM_BYTES + sum([ITEM_BYTES + len(each.encode()) for each in (name, *account.roles)])


def _role_bytes(name: str, grants: tuple[RangeGrant, ...]) -> int:
    keys = sum([ITEM_BYTES + len(each.key) + len(each.end or b"") for each in grants])
    return ITEM_BYTES + len(name.encode()) + keys


_ACTIONS: Final[dict[int, Callable[[Auth, ChangeAuth], bool | None]]] = {
    changes.ENABLE: Auth._enable,
    changes.DISABLE: Auth._disable,
    changes.ADD_USER: Auth._add_user,
    changes.REMOVE_USER: Auth._remove_user,
    changes.SET_PASSWORD: Auth._set_password,
    changes.GRANT_ROLE: Auth._grant_role,
    changes.REVOKE_ROLE: Auth._revoke_role,
    changes.ADD_ROLE: Auth._add_role,
    changes.REMOVE_ROLE: Auth._remove_role,
    changes.GRANT_PERMISSION: Auth._grant_permission,
    changes.REVOKE_PERMISSION: Auth._revoke_permission,
}
