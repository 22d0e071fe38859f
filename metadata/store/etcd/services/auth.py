"""etcd's service `Auth`: users, roles and authentication."""

from base64 import b64decode
from collections.abc import Callable
from functools import partial
from typing import Any

from metadata.store.auth import changes, passwords, permissions
from metadata.store.auth.changes import MEMBER, AuthErrorReason, ChangeAuth, RequestUser
from metadata.store.errors import StoreError, Unavailable
from metadata.store.etcd import messages
from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import (
    OF_REASONS,
    PERMISSION_NOT_GIVEN,
    TOO_MANY_REQUESTS,
    status_of,
)
from metadata.store.etcd.services.backend import EtcdBackend, Rejected, guarded
from metadata.store.etcd.services.requests import end_of
from metadata.store.etcd.users import permission_of


class AuthService:
    """Makes each change a write to the store, with passwords hashed beforehand."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend
        self._authenticator = backend.member.authenticator

    def _reply(self, call: EtcdCall, response: str, **fields: Any) -> None:
        kind = getattr(messages, f"Auth{response}Response")
        call.reply(kind(header=self._backend.header(), **fields))

    def _change(self, call: EtcdCall, response: str, change: ChangeAuth) -> None:
        self._backend.write(call, change, lambda *result: self._reply(call, response))

    def _describe(
        self, call: EtcdCall, response: str, what: int, name: str, fields: Callable[[Any], Any]
    ) -> None:
        backend = self._backend

        def current(call: EtcdCall, request: None) -> None:
            found = backend.permissions.describe(backend.actor(call), what, name)
            self._reply(call, response, **fields(found))

        backend.confirmed(call, current, None)

    # --- the store as a whole

    def enable(self, call: EtcdCall, request: Any) -> None:
        """Enable authentication, so that clients need a user from now on."""
        self._change(call, "Enable", ChangeAuth(changes.ENABLE))

    def disable(self, call: EtcdCall, request: Any) -> None:
        """Disable authentication, so that every client may do everything."""
        self._change(call, "Disable", ChangeAuth(changes.DISABLE))

    def status(self, call: EtcdCall, request: Any) -> None:
        """Reply with whether authentication is enabled, and with the auth revision."""
        names = ("enabled", "authRevision")
        self._describe(
            call,
            "Status",
            permissions.STATUS,
            "",
            lambda found: dict(zip(names, found, strict=True)),
        )

    def authenticate(self, call: EtcdCall, request: Any) -> None:
        """Check a password, and answer with a token that all members accept."""
        self._backend.confirmed(call, self._authenticate, request)

    def _authenticate(self, call: EtcdCall, request: Any) -> None:
        def checked(call: EtcdCall, result: RequestUser | StoreError) -> None:
            if isinstance(result, StoreError):
                raise Rejected(status_of(result))
            start, operation = self._authenticator.draw_token(result)

            def added(revision: int, number: int) -> None:
                header, token = self._backend.header(), f"{start}{number}"
                call.reply(messages.AuthenticateResponse(header=header, token=token))

            self._backend.write_as(MEMBER, call, operation, added)

        name, password, done = (
            request.name,
            request.password.encode(),
            partial(guarded(checked), call),
        )
        try:
            self._authenticator.check_password(name, password, lambda: not call.ended, done)
        except Unavailable:
            raise Rejected(TOO_MANY_REQUESTS) from None

    # --- users

    def add_user(self, call: EtcdCall, request: Any) -> None:
        """Add a user."""
        change = ChangeAuth(changes.ADD_USER, request.name)
        if request.options.no_password:
            self._change(call, "UserAdd", change)
        else:
            self._with_password(call, "UserAdd", change, request)

    def change_password(self, call: EtcdCall, request: Any) -> None:
        """Change a user's password. An empty one disables password authentication for the user."""
        change = ChangeAuth(changes.SET_PASSWORD, request.name)
        if request.password or request.hashedPassword:
            self._with_password(call, "UserChangePassword", change, request)
        else:
            self._change(call, "UserChangePassword", change)

    def _with_password(
        self, call: EtcdCall, response: str, change: ChangeAuth, request: Any
    ) -> None:
        def hashed(call: EtcdCall, result: bytes | None) -> None:
            if result is None:
                raise Rejected(TOO_MANY_REQUESTS)
            self._change(call, response, change._replace(password=result))

        password = request.password.encode()
        passwords.check_length(password)
        try:
            if request.hashedPassword and not password:
                hashed(call, b64decode(request.hashedPassword, validate=True))
            else:
                work, done = (
                    partial(passwords.hash_password, password),
                    partial(guarded(hashed), call),
                )
                self._authenticator.hashing.add(changes.ROOT, work, lambda: not call.ended, done)
        except ValueError:
            raise Rejected(OF_REASONS[AuthErrorReason.INVALID]) from None
        except Unavailable:
            raise Rejected(TOO_MANY_REQUESTS) from None

    def delete_user(self, call: EtcdCall, request: Any) -> None:
        """Remove a user."""
        self._change(call, "UserDelete", ChangeAuth(changes.REMOVE_USER, request.name))

    def grant_role(self, call: EtcdCall, request: Any) -> None:
        """Give a user a role."""
        change = ChangeAuth(changes.GRANT_ROLE, request.user, request.role)
        self._change(call, "UserGrantRole", change)

    def revoke_role(self, call: EtcdCall, request: Any) -> None:
        """Take a role from a user."""
        change = ChangeAuth(changes.REVOKE_ROLE, request.name, request.role)
        self._change(call, "UserRevokeRole", change)

    def get_user(self, call: EtcdCall, request: Any) -> None:
        """Reply with the roles of a user."""
        what = permissions.ROLES_OF_USER
        self._describe(call, "UserGet", what, request.name, lambda found: {"roles": found})

    def list_users(self, call: EtcdCall, request: Any) -> None:
        """Reply with the names of all users."""
        self._describe(call, "UserList", permissions.USERS, "", lambda found: {"users": found})

    # --- roles

    def add_role(self, call: EtcdCall, request: Any) -> None:
        """Add a role."""
        self._change(call, "RoleAdd", ChangeAuth(changes.ADD_ROLE, role=request.name))

    def delete_role(self, call: EtcdCall, request: Any) -> None:
        """Remove a role."""
        self._change(call, "RoleDelete", ChangeAuth(changes.REMOVE_ROLE, role=request.role))

    def grant_permission(self, call: EtcdCall, request: Any) -> None:
        """Give a role a permission."""
        if not request.HasField("perm"):
            raise Rejected(PERMISSION_NOT_GIVEN)
        given = request.perm
        change = ChangeAuth(changes.GRANT_PERMISSION, role=request.name, access=given.permType)
        change = change._replace(key=given.key, end=end_of(given.range_end))
        self._change(call, "RoleGrantPermission", change)

    def revoke_permission(self, call: EtcdCall, request: Any) -> None:
        """Take a permission from a role."""
        change = ChangeAuth(changes.REVOKE_PERMISSION, role=request.role)
        change = change._replace(key=request.key, end=end_of(request.range_end))
        self._change(call, "RoleRevokePermission", change)

    def get_role(self, call: EtcdCall, request: Any) -> None:
        """Reply with the permissions of a role."""

        def fields(grants: Any) -> dict[str, Any]:
            return {"perm": [permission_of(*each) for each in grants]}

        self._describe(call, "RoleGet", permissions.GRANTS_OF_ROLE, request.role, fields)

    def list_roles(self, call: EtcdCall, request: Any) -> None:
        """Reply with the names of all roles."""
        self._describe(call, "RoleList", permissions.ROLES, "", lambda found: {"roles": found})
