"""Tracks the SASL authentication of all connections of a broker.

A new connection has a limited time to authenticate. A connection whose session has expired may only
be used to re-authenticate, as in Kafka. A connection whose user was deleted, or has a new password,
is closed. So is one whose user has left the directory (`rechecks`).

Checks of credentials that block, such as LDAP binds, are passed to the callback `run_blocking`,
which runs them in threads.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from metadata.cluster.image import MetadataImage
from partitions.broker.pending import Pending
from partitions.broker.security.authorizer import Principal
from partitions.broker.security.sasl.authentication import Authentication, SaslRules, SaslStep
from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Done,
    NotReady,
    SaslFailed,
)
from partitions.broker.security.sasl.rechecks import Rechecks
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

if TYPE_CHECKING:
    from partitions.broker.security.sasl.json_web_tokens import IssuerKeys

PLACE: Final = "login"
AUTHENTICATION_US_MAX: Final = 30_000_000
"""A new connection is closed if it has not authenticated within this time."""
CHECK_DELAY_US: Final = 1_000_000
"""Open connections are checked this long after credentials change, so that one check covers a burst
of changes."""


Outcome = SaslStep | SaslFailed | NotReady


class SaslConnection(Protocol):
    """What SASL needs from a connection (`partitions.broker.server.session.KafkaSession`)."""

    connection_id: int
    listener: str

    def require_authentication(self) -> None:
        """Accept only the requests needed to authenticate, until `authenticated` is called."""

    def expect_bare_tokens(self) -> None:
        """Treat incoming frames as raw SASL messages without a Kafka request header, until
        `authenticated` is called."""

    def authenticated(self, principal: Principal) -> None:
        """Give the connection its principal, and accept all kinds of requests from now on."""

    def set_principal(self, principal: Principal) -> None:
        """Replace the principal, whose groups have changed. An expired session stays expired."""

    def end(self, reason: str, *, quietly: bool = False) -> None:
        """Close the connection once its responses are sent. With `quietly` the reason is not
        logged, because it already was."""


class OpenAuthentication:
    """An open connection with its SASL state and its timeout."""

    __slots__ = ("authentication", "connection", "timeout")

    def __init__(self, connection: SaslConnection, authentication: Authentication) -> None:
        self.connection = connection
        self.authentication = authentication
        self.timeout: Timeout | None = None
        """Fires if the client does not authenticate in time after connecting, and later when its
        SASL session expires (KIP-368)."""


def _not_started(check: BlockingCheck, done: Done) -> None:
    done(NotReady("the broker is starting"))


class Authentications:
    """Authenticates a broker's connections on SASL listeners, and enforces their timeouts."""

    def __init__(
        self, reactor: Reactor, timeouts: Timeouts, listeners: Mapping[str, SaslRules]
    ) -> None:
        """`listeners` has the SASL rules of each listener whose clients must authenticate, by
        name."""
        self._reactor = reactor
        self._timeouts = timeouts
        self._listeners = listeners
        self._open: dict[int, OpenAuthentication] = {}
        self._credentials: object = None
        """The users' credentials at the last metadata update, to notice when they change."""
        self._checks = False
        self.run_blocking: Callable[[BlockingCheck, Done], None] = _not_started
        """Runs a check such as an LDAP bind in a thread, and calls back with its result. The broker
        sets it at startup (`partitions.broker.server.host.authentication_threads`)."""
        self._rechecks = Rechecks(reactor, timeouts, self._run, self._rechecked)

    @property
    def listeners(self) -> list[str]:
        """Return the names of the listeners whose clients must authenticate."""
        return list(self._listeners)

    def key_sets(self) -> list[IssuerKeys]:
        """Return the OAUTHBEARER key sets (JWKS) of all listeners, so that the broker's background
        task can download and refresh them."""
        mechanisms = [m for rules in self._listeners.values() for m in rules.mechanisms.values()]
        return [mechanism.keys for mechanism in mechanisms if mechanism.keys is not None]

    def group_sources(self) -> dict[str, dict[str, str]]:
        """Return the `group_source` of each mechanism, by listener."""
        return {
            listener: {name: each.group_source for name, each in rules.mechanisms.items()}
            for listener, rules in self._listeners.items()
        }

    def begin(self, connection: SaslConnection) -> SaslRules | None:
        """Register a new connection and start its timeout for authenticating. Return its listener's
        SASL rules, or None if the listener does not use SASL."""
        rules = self._listeners.get(connection.listener)
        if rules is not None:
            opened = self._open[connection.connection_id] = OpenAuthentication(
                connection, Authentication(rules)
            )
            reason = f"no authentication within {AUTHENTICATION_US_MAX // 1_000_000} s"
            self._set_timeout(opened, AUTHENTICATION_US_MAX, lambda: connection.end(reason))
        return rules

    def of(self, connection_id: int) -> Authentication | None:
        """Return a connection's SASL state, or None if its listener does not use SASL."""
        opened = self._open.get(connection_id)
        return None if opened is None else opened.authentication

    def expect_bare_tokens(self, connection_id: int) -> None:
        """Tell a connection that the messages of its current authentication come without Kafka
        request headers, as after SaslHandshake version 0."""
        self._open[connection_id].connection.expect_bare_tokens()

    def respond(self, connection_id: int, message: bytes) -> SaslStep | Pending[Outcome]:
        """Process a connection's next SASL message, and return the response. Return a Pending
        result instead if the credentials must be checked in a thread, as with LDAP. Raise
        SaslFailed or NotReady if the authentication fails at once."""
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
        """Report an unexpected exception in a check of credentials, and return the NotReady error
        that denies the authentication."""
        boundary_of(self._reactor).contain(PLACE, error)
        return NotReady(f"the authentication could not be checked: {type(error).__name__}")

    def _advance(self, opened: OpenAuthentication, step: SaslStep) -> SaslStep:
        if step.done:
            user, groups = opened.authentication.user, opened.authentication.groups
            assert user is not None
            opened.connection.authenticated(Principal("User", user, groups))
            if opened.authentication.recheck is not None:
                self._rechecks.watch(opened.connection.connection_id, opened.authentication.recheck)
            if step.lifetime_ms is None:
                self._clear_timeout(opened)
            else:
                self._set_timeout(
                    opened, step.lifetime_ms * 1000, opened.connection.require_authentication
                )
        return step

    def _run(self, check: BlockingCheck, done: Done) -> None:
        self.run_blocking(check, done)  # The broker sets that after this object is built.

    def _rechecked(self, connection_id: int, result: Authenticated | SaslFailed) -> None:
        opened = self._open[connection_id]
        if isinstance(result, SaslFailed):
            self._rechecks.forget(connection_id)
            opened.connection.end(f"{result.user} can no longer log in: {result}")
        elif result.groups != opened.authentication.groups:
            opened.authentication.groups = result.groups
            opened.connection.set_principal(Principal("User", result.user, result.groups))

    def refuse(self, connection_id: int, reason: str, *, quietly: bool = True) -> None:
        """Close a connection whose authentication has failed. With `quietly` the reason is not
        logged, because it already was."""
        opened = self._open.get(connection_id)
        if opened is not None:
            opened.connection.end(reason, quietly=quietly)

    def ended(self, connection_id: int) -> None:
        """Forget a connection that has closed, and cancel its timeout."""
        opened = self._open.pop(connection_id, None)
        if opened is not None:
            self._clear_timeout(opened)
            self._rechecks.forget(connection_id)

    def image_changed(self, image: MetadataImage) -> None:
        """If the metadata's credentials have changed, schedule a check that closes the connections
        of the affected users."""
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
