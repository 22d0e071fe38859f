"""The methods of `Store` for users and roles, and the threads that check passwords."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Literal

import trio

from metadata.store import arguments
from metadata.store.auth import changes, passwords, permissions
from metadata.store.auth.changes import ACCESSES, ChangeAuth
from metadata.store.errors import InvalidRequest
from metadata.store.operations import Operation
from metadata.store.values import Key, Permission, span

if TYPE_CHECKING:
    from metadata.store.member import StoreMember

Access = Literal["read", "write", "readwrite"]


class AuthMethods(ABC):
    """Manages users, roles and permissions, as in etcd.

    While authentication is enabled, clients need the role `root` for them, and otherwise get
    PermissionDenied. An impossible change raises AuthRefused.
    """

    async def enable_auth(self) -> None:
        """Require clients to authenticate from now on. The user `root` must exist, and have the
        role `root`."""
        await self._write(ChangeAuth(changes.ENABLE))

    async def disable_auth(self) -> None:
        """Let every client do everything again. Users and roles are kept."""
        await self._write(ChangeAuth(changes.DISABLE))

    async def auth_enabled(self) -> bool:
        """Return whether clients have to authenticate."""
        return bool((await self._describe(permissions.STATUS, ""))[0])

    # --- users

    async def add_user(self, name: str, password: str | None) -> None:
        """Add a user without roles. If the password is None, the user can only authenticate with a
        certificate."""
        hashed = None if password is None else await _hashed(password)
        await self._write(ChangeAuth(changes.ADD_USER, checked_name(name), password=hashed))

    async def remove_user(self, name: str) -> None:
        """Remove a user. Clients that have authenticated as that user lose their access."""
        await self._write(ChangeAuth(changes.REMOVE_USER, checked_name(name)))

    async def set_password(self, name: str, password: str) -> None:
        """Change a user's password. Clients that used the former one have to authenticate again."""
        hashed = await _hashed(password)
        change = ChangeAuth(changes.SET_PASSWORD, checked_name(name), password=hashed)
        if (await self._write(change))[1] is False:
            raise InvalidRequest(f"user {name!r} was added without a password, and cannot get one")

    async def grant_role(self, user: str, role: str) -> None:
        """Give a user the permissions of a role."""
        await self._write(ChangeAuth(changes.GRANT_ROLE, checked_name(user), checked_name(role)))

    async def revoke_role(self, user: str, role: str) -> None:
        """Take a role from a user."""
        await self._write(ChangeAuth(changes.REVOKE_ROLE, checked_name(user), checked_name(role)))

    async def users(self) -> list[str]:
        """Return the names of all users, sorted."""
        return list(await self._describe(permissions.USERS, ""))

    # --- roles

    async def add_role(self, name: str) -> None:
        """Add a role without permissions."""
        await self._write(ChangeAuth(changes.ADD_ROLE, role=checked_name(name)))

    async def remove_role(self, name: str) -> None:
        """Remove a role, and revoke it from all users that have it."""
        await self._write(ChangeAuth(changes.REMOVE_ROLE, role=checked_name(name)))

    async def roles(self, user: str | None = None) -> list[str]:
        """Return the sorted names of all roles, or of one user's roles. Users may list their own
        roles without being root."""
        if user is None:
            return list(await self._describe(permissions.ROLES, ""))
        return list(await self._describe(permissions.ROLES_OF_USER, checked_name(user)))

    async def grant_permission(
        self,
        role: str,
        access: Access,
        key: Key | None = None,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
    ) -> None:
        """Let a role read or write one key, all keys with a prefix, or those from `start` to before
        `end`. This replaces the role's earlier permission for the same range."""
        if access not in ACCESSES:
            raise ValueError(f"access must be one of {', '.join(ACCESSES)}, not {access!r}")
        change = _of_range(changes.GRANT_PERMISSION, role, key, prefix, start, end)
        await self._write(change._replace(access=ACCESSES.index(access)))

    async def revoke_permission(
        self,
        role: str,
        key: Key | None = None,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
    ) -> None:
        """Take from a role the permission that was granted for exactly this range."""
        await self._write(_of_range(changes.REVOKE_PERMISSION, role, key, prefix, start, end))

    async def permissions(self, role: str) -> list[Permission]:
        """Return a role's permissions, sorted by their first key. Users may list the permissions of
        their own roles without being root."""
        found = await self._describe(permissions.GRANTS_OF_ROLE, checked_name(role))
        return [Permission(ACCESSES[access], key, end) for key, end, access in found]

    @abstractmethod
    async def _write(self, operation: Operation) -> tuple[int, Any]:
        """Apply a write, and return the revision and the operation's answer."""

    @abstractmethod
    async def _describe(self, what: int, name: str) -> Any:
        """Return the result of `KeyPermissions.describe` for the store's current state."""


def checked_name(name: str) -> str:
    """Validate the name of a user or role, and return it. Raises InvalidRequest."""
    try:
        arguments.text("a name", name).encode()
    except UnicodeEncodeError:
        raise InvalidRequest(f"the name {name!r} is not text in UTF-8") from None
    if len(name) > changes.NAME_CHARACTERS_MAX:
        raise InvalidRequest(
            f"the name is too long: a name has at most {changes.NAME_CHARACTERS_MAX} characters"
        )
    return name


def password_bytes(password: str) -> bytes:
    """Encode a password as UTF-8. Bytes of an environment variable that Python could not decode are
    restored as they were."""
    return password.encode(errors="surrogateescape")


def _of_range(action: int, role: str, *where: Key | None) -> ChangeAuth:
    if all(each is None for each in where):
        raise TypeError('give the keys: a key, a prefix ("" for all), or start and end')
    key, end = span(*where)
    return ChangeAuth(action, role=checked_name(role), key=key, end=end)


async def _hashed(password: str) -> bytes:
    """Hash a new password in the calling process, so that the password itself is never sent."""
    if not arguments.text("a password", password):
        raise InvalidRequest("a password must not be empty")
    given = password_bytes(password)
    passwords.check_length(given)
    return await trio.to_thread.run_sync(passwords.hash_password, given, abandon_on_cancel=True)


def hash_in_threads(member: StoreMember) -> None:
    """Make the member hash passwords in separate threads, so that hashing does not take threads
    from the disk."""
    loop = trio.lowlevel.current_trio_token()

    def run(job: Callable[[], object], done: Callable[[BaseException | None], None]) -> None:
        def deliver(result: Any) -> None:
            finish = partial(done, getattr(result, "error", None))
            try:
                loop.run_sync_soon(member.reactor.call_soon, finish)
            except trio.RunFinishedError:
                return

        try:
            trio.lowlevel.start_thread_soon(job, deliver, "passwords")
        except RuntimeError:
            member.reactor.call_soon(partial(done, passwords.NoThread()))

    member.authenticator.hashing.run = run
