"""Tracks the user of each connection to a member, in the store's own protocol.

A connection has the user of its certificate, or of its last authentication. Clients authenticate
when a request is refused with LoginRequired, and then send that request again.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from metadata.rpc import Handler, OnAnswer, RpcAnswer
from metadata.store import errors
from metadata.store.auth.changes import AuthErrorReason, RequestUser
from metadata.store.auth.permissions import RequiredAccess
from metadata.store.errors import PermissionDenied, Refused, StoreError, Unavailable
from raftlog.errors import PeerFault
from raftlog.types import ReplicaId

if TYPE_CHECKING:
    from metadata.store.member import StoreMember

REFUSED: Final = "REFUSED"
UNAVAILABLE: Final = "UNAVAILABLE"


class Guest(NamedTuple):
    """What the handshake has proved about a process that connected to a member."""

    is_member: bool = True
    user: str = ""
    """The common name in its certificate, or ""."""
    refusal: str = ""
    """Why its requests are refused while authentication is off, or "" if they are not."""

    def check_member(self) -> None:
        """Raise PeerFault unless a member has connected. Call this for requests that only members
        may send."""
        if not self.is_member:
            raise PeerFault("a client has sent a request that only members may send")


def refusal(error: StoreError) -> RpcAnswer:
    """Convert an error of the store into the RPC answer to the failed request."""
    if isinstance(error, Refused):
        return RpcAnswer(errors.encode(error), REFUSED, str(error))
    return RpcAnswer(error=UNAVAILABLE, message=str(error))


class GuestUsers:
    """Keeps the user of each client connection, and checks that user's permissions."""

    def __init__(self, member: StoreMember, close: Callable[[int], None]) -> None:
        self._close = close
        self._member = member
        self._auth, self._permissions = member.machine.auth, member.machine.permissions
        self._users: dict[int, RequestUser | None] = {}
        self._refusals: dict[int, str] = {}

    def connected(self, client: int, guest: Guest) -> None:
        """Register a new connection, with the user that its certificate names, if any."""
        self._users[client] = RequestUser.certified(guest.user, relayed=False)
        if guest.refusal:
            self._refusals[client] = guest.refusal

    def disconnected(self, client: int) -> None:
        """Forget the user of a connection that was closed."""
        self._users.pop(client, None)
        self._refusals.pop(client, None)

    def of(self, client: int) -> RequestUser | None:
        """Return the user of a connection, or None if it has not authenticated."""
        return self._users.get(client)

    def guarded(self, serve: Handler, need: RequiredAccess, always: bool = False) -> Handler:
        """Wrap a handler so that it only serves clients with the required access. An unexpected
        exception of the handler closes the client's connection. With `always`, the member's
        `refusal` does not apply."""
        auth, check, refusals = self._auth, self._permissions.check, self._refusals

        def guard(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
            try:
                if (reason := self._member.refusal) and not always:
                    on_answer(RpcAnswer([Unavailable.__name__, reason, 0], REFUSED, reason))
                elif not auth.enabled and sender.node in refusals:
                    on_answer(self._refused(refusals[sender.node]))
                elif not auth.enabled or self.allows(sender.node, on_answer, check, need):
                    serve(sender, arguments, on_answer)
            except PeerFault:
                raise
            except Exception as error:
                self._fail(sender.node, error)

        return guard

    def _refused(self, reason: str) -> RpcAnswer:
        if self._member.reads.is_catching_up():  # It may yet learn that authentication is enabled.
            return refusal(Unavailable("the member has not caught up since its start"))
        return refusal(PermissionDenied(reason, AuthErrorReason.DENIED))

    def contained(self, client: int, step: Callable[..., object]) -> Callable[..., None]:
        """Wrap a later callback of a request, so that an unexpected exception closes the client's
        connection.

        Closing the connection claims nothing about the outcome of a write. The client sends it
        again, and it is applied once.
        """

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
        """Return whether the client passes a check of `KeyPermissions`. If it does not, answer its
        request with the error."""
        try:
            check(self._users.get(client), *arguments)
        except Refused as error:
            on_answer(refusal(error))
            return False
        return True

    def authenticate(self, client: int, name: str, password: bytes, on_answer: OnAnswer) -> None:
        """Check a user's password. If it is right, the connection belongs to that user from then
        on."""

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
