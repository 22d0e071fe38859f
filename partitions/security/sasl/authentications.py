"""The authentications of all connections of a broker.

Checks that block are run by the host, in threads (`run_blocking`).

A connection that has not authenticated has a limited time for it. One whose session has ended may
only be used to re-authenticate, as in Kafka. One whose user was deleted, or has another password,
is closed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from metadata.cluster.image import MetadataImage
from partitions.pending import Pending
from partitions.security.authorizer import Principal
from partitions.security.sasl.authentication import Authentication, SaslRules, SaslStep
from partitions.security.sasl.exchange import Authenticated, BlockingCheck, NotReady, SaslFailed
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

if TYPE_CHECKING:
    from partitions.security.sasl.json_web_tokens import IssuerKeys

PLACE: Final = "login"
AUTHENTICATION_US_MAX: Final = 30_000_000
"""Time for a connection's first authentication."""
CHECK_DELAY_US: Final = 1_000_000
"""Changes of credentials within this time are checked together."""


Done = Callable[[bytes | Authenticated | SaslFailed | NotReady], None]
Outcome = SaslStep | SaslFailed | NotReady


class SaslConnection(Protocol):
    """The connection of an authentication; a `partitions.server.session.KafkaSession`."""

    connection_id: int
    listener: str

    def require_authentication(self) -> None:
        """Accept nothing but the requests of an authentication, until `authenticated`."""

    def expect_bare_tokens(self) -> None:
        """Frames are messages of the mechanism, without a request header, until `authenticated`."""

    def authenticated(self, principal: Principal) -> None:
        """The client is `principal`, and may use all requests."""

    def end(self, reason: str, *, quietly: bool = False) -> None:
        """Close the connection after its responses. `quietly`: the reason is in the log already."""


class OpenAuthentication:
    """A connection with its authentication."""

    __slots__ = ("authentication", "connection", "timeout")

    def __init__(self, connection: SaslConnection, authentication: Authentication) -> None:
        self.connection = connection
        self.authentication = authentication
        self.timeout: Timeout | None = None
        """The end of the time for authentication, or of the session."""


def _not_started(check: BlockingCheck, done: Done) -> None:
    done(NotReady("the broker is starting"))


class Authentications:
    """One per broker."""

    def __init__(
        self, reactor: Reactor, timeouts: Timeouts, listeners: Mapping[str, SaslRules]
    ) -> None:
        """`listeners`: those whose clients have to authenticate."""
        self._reactor = reactor
        self._timeouts = timeouts
        self._listeners = listeners
        self._open: dict[int, OpenAuthentication] = {}
        self._credentials: object = None
        """Those that all authentications were last checked with."""
        self._checks = False
        self.run_blocking: Callable[[BlockingCheck, Done], None] = _not_started
        """Runs a check in a thread, and calls back with its result; set by the host."""

    @property
    def listeners(self) -> list[str]:
        """The names of those whose clients have to authenticate."""
        return list(self._listeners)

    def key_sets(self) -> list[IssuerKeys]:
        """The keys that the host has to fetch."""
        mechanisms = [m for rules in self._listeners.values() for m in rules.mechanisms.values()]
        return [mechanism.keys for mechanism in mechanisms if mechanism.keys is not None]

    def begin(self, connection: SaslConnection) -> SaslRules | None:
        """The rules for a new connection; None if its listener has no authentication."""
        rules = self._listeners.get(connection.listener)
        if rules is not None:
            opened = self._open[connection.connection_id] = OpenAuthentication(
                connection, Authentication(rules)
            )
            reason = f"no authentication within {AUTHENTICATION_US_MAX // 1_000_000} s"
            self._set_timeout(opened, AUTHENTICATION_US_MAX, lambda: connection.end(reason))
        return rules

    def of(self, connection_id: int) -> Authentication | None:
        """The authentication of a connection; None if its listener has no authentication."""
        opened = self._open.get(connection_id)
        return None if opened is None else opened.authentication

    def expect_bare_tokens(self, connection_id: int) -> None:
        """The messages of the authentication that has just begun have no request header."""
        self._open[connection_id].connection.expect_bare_tokens()

    def respond(self, connection_id: int, message: bytes) -> SaslStep | Pending[Outcome]:
        """The answer to the next message of an authentication; raises SaslFailed, NotReady."""
        opened = self._open[connection_id]
        step = opened.authentication.respond(message, self._reactor.wall_ms())
        if isinstance(step, SaslStep):
            return self._advance(opened, step)
        pending: Pending[Outcome] = Pending()
        self.run_blocking(step, lambda result: self._proceed(opened, result, pending))
        return pending

    def _proceed(
        self,
        opened: OpenAuthentication,
        result: bytes | Authenticated | SaslFailed | NotReady,
        pending: Pending[Outcome],
    ) -> None:
        if self._open.get(opened.connection.connection_id) is not opened:
            return  # the client has left
        if isinstance(result, SaslFailed | NotReady):
            pending.resolve(result)
            return
        try:
            step = self._advance(
                opened, opened.authentication.proceed(result, self._reactor.wall_ms())
            )
        except SaslFailed as error:
            pending.resolve(error)
        except Exception as bug:
            pending.resolve(self.not_checked(bug))
        else:
            pending.resolve(step)

    def not_checked(self, error: Exception) -> NotReady:
        """The outcome of an authentication whose check has raised an unexpected exception."""
        boundary_of(self._reactor).contain(PLACE, error)
        return NotReady(f"the authentication could not be checked: {type(error).__name__}")

    def _advance(self, opened: OpenAuthentication, step: SaslStep) -> SaslStep:
        if step.done:
            assert opened.authentication.user is not None
            opened.connection.authenticated(Principal("User", opened.authentication.user))
            if step.lifetime_ms is None:
                self._clear_timeout(opened)
            else:
                self._set_timeout(
                    opened, step.lifetime_ms * 1000, opened.connection.require_authentication
                )
        return step

    def refuse(self, connection_id: int, reason: str, *, quietly: bool = True) -> None:
        """Close a connection whose authentication has failed. `quietly`: the log has the reason."""
        opened = self._open.get(connection_id)
        if opened is not None:
            opened.connection.end(reason, quietly=quietly)

    def ended(self, connection_id: int) -> None:
        """The connection is closed."""
        opened = self._open.pop(connection_id, None)
        if opened is not None:
            self._clear_timeout(opened)

    def image_changed(self, image: MetadataImage) -> None:
        """Soon close the connections of users whose credentials have changed."""
        if image.credentials is self._credentials:
            return
        self._credentials = image.credentials
        if self._open and not self._checks:
            self._checks = True
            self._timeouts.add(self._reactor.now_us() + CHECK_DELAY_US, self._check)

    def _check(self) -> None:
        self._checks = False
        for opened in list(self._open.values()):
            try:
                if not opened.authentication.is_valid():
                    opened.connection.end("the password or key of its user has changed")
            except Exception as error:
                opened.connection.end(str(self.not_checked(error)))

    def _set_timeout(
        self, opened: OpenAuthentication, after_us: int, act: Callable[[], None]
    ) -> None:
        self._clear_timeout(opened)
        opened.timeout = self._timeouts.add(self._reactor.now_us() + after_us, act)

    def _clear_timeout(self, opened: OpenAuthentication) -> None:
        if opened.timeout is not None:
            opened.timeout.cancel()
            opened.timeout = None
