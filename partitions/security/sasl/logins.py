"""The logins of all connections of a broker.

Checks that block are run by the host, in threads (`run_blocking`).

A connection without a login has a limited time for it. One whose session has ended may only be used
to log in again, as in Kafka. One whose user was deleted, or has another password, is closed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from metadata.cluster.image import MetadataImage
from partitions.pending import Pending
from partitions.security.authorizer import Principal
from partitions.security.sasl.exchange import Accepted, Blocking, LoginFailed, NotReady
from partitions.security.sasl.login import Login, LoginRules, Step
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

if TYPE_CHECKING:
    from partitions.security.sasl.json_web_tokens import Keys

PLACE: Final = "login"
LOGIN_US_MAX: Final = 30_000_000
"""Time for a connection's first login."""
CHECK_DELAY_US: Final = 1_000_000
"""Changes of credentials within this time are checked together."""


Done = Callable[[bytes | Accepted | LoginFailed | NotReady], None]
Outcome = Step | LoginFailed | NotReady


class Connection(Protocol):
    """The connection of a login; a `partitions.server.session.Session`."""

    connection_id: int
    listener: str

    def require_login(self) -> None:
        """Accept nothing but the requests of a login, until `logged_in`."""

    def expect_bare_tokens(self) -> None:
        """Frames are messages of the mechanism, without a request header, until `logged_in`."""

    def logged_in(self, principal: Principal) -> None:
        """The client is `principal`, and may use all requests."""

    def end(self, reason: str, *, quietly: bool = False) -> None:
        """Close the connection after its responses. `quietly`: the reason is in the log already."""


class OpenLogin:
    """A connection with its login."""

    __slots__ = ("connection", "login", "timeout")

    def __init__(self, connection: Connection, login: Login) -> None:
        self.connection = connection
        self.login = login
        self.timeout: Timeout | None = None
        """The end of the time for the login, or of the session."""


def _not_started(check: Blocking, done: Done) -> None:
    done(NotReady("the broker is starting"))


class Logins:
    """One per broker."""

    def __init__(
        self, reactor: Reactor, timeouts: Timeouts, listeners: Mapping[str, LoginRules]
    ) -> None:
        """`listeners`: those whose clients have to log in."""
        self._reactor = reactor
        self._timeouts = timeouts
        self._listeners = listeners
        self._open: dict[int, OpenLogin] = {}
        self._credentials: object = None
        """Those that all logins were last checked with."""
        self._checks = False
        self.run_blocking: Callable[[Blocking, Done], None] = _not_started
        """Runs a check in a thread, and calls back with its result; set by the host."""

    @property
    def listeners(self) -> list[str]:
        """The names of those whose clients have to log in."""
        return list(self._listeners)

    def key_sets(self) -> list[Keys]:
        """The keys that the host has to fetch."""
        mechanisms = [m for rules in self._listeners.values() for m in rules.mechanisms.values()]
        return [mechanism.keys for mechanism in mechanisms if mechanism.keys is not None]

    def begin(self, connection: Connection) -> LoginRules | None:
        """The rules for a new connection; None if its listener has no logins."""
        rules = self._listeners.get(connection.listener)
        if rules is not None:
            opened = self._open[connection.connection_id] = OpenLogin(connection, Login(rules))
            reason = f"no login within {LOGIN_US_MAX // 1_000_000} s"
            self._set_timeout(opened, LOGIN_US_MAX, lambda: connection.end(reason))
        return rules

    def of(self, connection_id: int) -> Login | None:
        """The login of a connection; None if its listener has no logins."""
        opened = self._open.get(connection_id)
        return None if opened is None else opened.login

    def expect_bare_tokens(self, connection_id: int) -> None:
        """The messages of the login that has just begun have no request header."""
        self._open[connection_id].connection.expect_bare_tokens()

    def respond(self, connection_id: int, message: bytes) -> Step | Pending[Outcome]:
        """The answer to the next message of a login; raises LoginFailed, NotReady."""
        opened = self._open[connection_id]
        step = opened.login.respond(message, self._reactor.wall_ms())
        if isinstance(step, Step):
            return self._advance(opened, step)
        pending: Pending[Outcome] = Pending()
        self.run_blocking(step, lambda result: self._proceed(opened, result, pending))
        return pending

    def _proceed(
        self,
        opened: OpenLogin,
        result: bytes | Accepted | LoginFailed | NotReady,
        pending: Pending[Outcome],
    ) -> None:
        if self._open.get(opened.connection.connection_id) is not opened:
            return  # the client has left
        if isinstance(result, LoginFailed | NotReady):
            pending.resolve(result)
            return
        try:
            step = self._advance(opened, opened.login.proceed(result, self._reactor.wall_ms()))
        except LoginFailed as error:
            pending.resolve(error)
        except Exception as bug:
            pending.resolve(self.not_checked(bug))
        else:
            pending.resolve(step)

    def not_checked(self, error: Exception) -> NotReady:
        """The outcome of a login whose check has raised an unexpected exception."""
        boundary_of(self._reactor).contain(PLACE, error)
        return NotReady(f"the login could not be checked: {type(error).__name__}")

    def _advance(self, opened: OpenLogin, step: Step) -> Step:
        if step.done:
            assert opened.login.user is not None
            opened.connection.logged_in(Principal("User", opened.login.user))
            if step.lifetime_ms is None:
                self._clear_timeout(opened)
            else:
                self._set_timeout(opened, step.lifetime_ms * 1000, opened.connection.require_login)
        return step

    def refuse(self, connection_id: int, reason: str, *, quietly: bool = True) -> None:
        """Close a connection whose login has failed. `quietly`: the log has the reason."""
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
                if not opened.login.is_valid():
                    opened.connection.end("the password or key of its user has changed")
            except Exception as error:
                opened.connection.end(str(self.not_checked(error)))

    def _set_timeout(self, opened: OpenLogin, after_us: int, act: Callable[[], None]) -> None:
        self._clear_timeout(opened)
        opened.timeout = self._timeouts.add(self._reactor.now_us() + after_us, act)

    def _clear_timeout(self, opened: OpenLogin) -> None:
        if opened.timeout is not None:
            opened.timeout.cancel()
            opened.timeout = None
