"""The users of a member's connections in the store's own protocol.

A connection has the user of its certificate, or of its last authentication. Clients authenticate
when a request is refused with LoginRequired, and then send it again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from metadata.rpc import Handler, OnAnswer, RpcAnswer
from metadata.store import errors
from metadata.store.auth.changes import RequestUser
from metadata.store.auth.permissions import RequiredAccess
from metadata.store.errors import Refused, StoreError
from metadata.store.member import StoreMember
from raftlog.errors import PeerFault
from raftlog.types import ReplicaId

REFUSED: Final = "REFUSED"
UNAVAILABLE: Final = "UNAVAILABLE"


class Guest(NamedTuple):
    """What the handshake of a connection has shown about the other side."""

    is_member: bool = True
    user: str = ""
    """The common name in its certificate."""

    def check_member(self) -> None:
        """Raises PeerFault if a client has sent a request of members."""
        if not self.is_member:
            raise PeerFault("a client has sent a request that only members may send")


def refusal(error: StoreError) -> RpcAnswer:
    """The answer to a request that has failed."""
    if isinstance(error, Refused):
        return RpcAnswer(errors.encode(error), REFUSED, str(error))
    return RpcAnswer(error=UNAVAILABLE, message=str(error))


class GuestUsers:
    """The users by the number of their connection."""

    def __init__(self, member: StoreMember, close: Callable[[int], None]) -> None:
        self._close = close
        self._member = member
        self._auth, self._permissions = member.machine.auth, member.machine.permissions
        self._users: dict[int, RequestUser | None] = {}

    def connected(self, client: int, guest: Guest) -> None:
        """A connection has begun."""
        self._users[client] = RequestUser.certified(guest.user, relayed=False)

    def disconnected(self, client: int) -> None:
        """A connection has ended."""
        self._users.pop(client, None)

    def of(self, client: int) -> RequestUser | None:
        """The user of a connection, if it has one."""
        return self._users.get(client)

    def guarded(self, serve: Handler, need: RequiredAccess) -> Handler:
        """The handler, for those who have what it needs. It is `contained`."""
        auth, check = self._auth, self._permissions.check

        def guard(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
            try:
                if not auth.enabled or self.allows(sender.node, on_answer, check, need):
                    serve(sender, arguments, on_answer)
            except PeerFault:
                raise
            except Exception as error:
                self._fail(sender.node, error)

        return guard

    def contained(self, client: int, step: Callable[..., object]) -> Callable[..., None]:
        """A later part of a request. An unexpected exception closes the client's connection, which
        claims nothing about a write: the client sends it again, and it is applied once."""

        def run(*arguments: Any) -> None:
            try:
                step(*arguments)
            except Exception as error:
                self._fail(client, error)

        return run

    def _fail(self, client: int, error: Exception) -> None:
        if self._member.boundary.contain("request store", error):
            self._close(client)

    def allows(
        self, client: int, on_answer: OnAnswer, check: Callable[..., None], *arguments: Any
    ) -> bool:
        """Whether the client passes a check of `KeyPermissions`. If not, the request is
        answered."""
        try:
            check(self._users.get(client), *arguments)
        except Refused as error:
            on_answer(refusal(error))
            return False
        return True

    def authenticate(self, client: int, name: str, password: bytes, on_answer: OnAnswer) -> None:
        """Check a name and a password."""

        def checked(result: RequestUser | StoreError) -> None:
            if isinstance(result, StoreError):
                on_answer(refusal(result))
            elif client in self._users:
                self._users[client] = result._replace(relayed=False)
                on_answer(RpcAnswer())

        try:
            self._member.authenticator.check_password(
                name, password, lambda: client in self._users, self.contained(client, checked)
            )
        except StoreError as error:
            on_answer(refusal(error))
