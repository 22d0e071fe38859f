"""The SASL state of one connection, which chooses a mechanism, exchanges messages, and may
re-authenticate.

A connection keeps its user and mechanism (KIP-368). To change either, a client must connect again.
The user's groups are replaced at each authentication.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from metadata.cluster.settings.security import SHARED_NAMES
from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Exchange,
    Recheck,
    SaslFailed,
    always,
)

if TYPE_CHECKING:
    from partitions.broker.security.sasl.json_web_tokens import IssuerKeys

LIFETIME_MS_MAX: Final = 100 * 365 * 86_400_000
"""A session's lifetime is capped at 100 years, because Java clients convert it to nanoseconds in 64
bits."""
NAME_IS_TAKEN: Final = (
    "this name belongs to a SCRAM user. If both are the same person, delete that user, or list the "
    f"name in {SHARED_NAMES}"
)


class EnabledMechanism(NamedTuple):
    """A SASL mechanism that a listener offers. `start` creates one authentication's exchange."""

    start: Callable[[], Exchange]
    lifetime_ms_max: int = 0
    """connections.max.reauth.ms: clients must re-authenticate within this time. With 0, only
    expiring credentials limit a session."""
    keys: IssuerKeys | None = None
    """The token issuer's public keys for OAUTHBEARER; None for other mechanisms."""
    group_source: str = ""
    """Where the groups of users come from, in words that brokers compare; empty if from nowhere."""
    may_be: Callable[[str], bool] = lambda user: True
    """Returns whether this mechanism may give a client this user name."""


@dataclass(frozen=True, slots=True)
class SaslRules:
    """One listener's SASL mechanisms by name, and its limits for clients that authenticate."""

    mechanisms: Mapping[str, EnabledMechanism] = field(default_factory=dict)
    request_bytes_max: int = 524_288
    """sasl.server.max.receive.size: a request may have this many bytes before the client has
    authenticated."""
    failure_delay_us: int = 100_000
    """connection.failed.authentication.delay.ms: the broker waits this long before it reports a
    failed authentication."""


class SaslStep(NamedTuple):
    """The outcome of one SASL message, with the bytes to send back."""

    answer: bytes | None
    done: bool = False
    """Whether the client is now authenticated."""
    lifetime_ms: int | None = None
    """Once `done`, the client must re-authenticate within this time. None means that it never has
    to."""


class _Failed:
    """Refuses every message, so that a connection has no second attempt after a failure."""

    def respond(self, message: bytes) -> Authenticated:
        raise SaslFailed(
            "the authentication has failed before on this connection, which gets no second attempt"
        )


_FAILED = _Failed()


class Authentication:
    """The SASL state machine of one connection, without a clock.

    After SaslFailed the caller must close the connection.
    """

    __slots__ = (
        "_current",
        "_exchange",
        "groups",
        "is_valid",
        "mechanism",
        "recheck",
        "rules",
        "user",
    )

    def __init__(self, rules: SaslRules) -> None:
        self.rules = rules
        self.mechanism = ""
        self.user: str | None = None
        """None until the first authentication has succeeded."""
        self.groups: frozenset[str] = frozenset()
        self.is_valid: Callable[[], bool] = always
        """Returns whether the credentials that the client used are still valid."""
        self.recheck: Recheck | None = None
        self._exchange: Exchange | None = None
        """The exchange that gets the client's next message; None if the client is not
        authenticating."""
        self._current: Exchange = _FAILED
        """The exchange that processed the client's last message. If that step succeeds with a
        challenge, the exchange gets the next message too."""

    def choose(self, mechanism: str) -> bool:
        """Start an authentication with `mechanism`, or return False if the listener does not offer
        it. Raise SaslFailed if an authentication is already in progress, or if the client
        re-authenticates with another mechanism than before."""
        found = self.rules.mechanisms.get(mechanism)
        if found is None:
            return False
        if self._exchange is not None:
            raise SaslFailed("an authentication was started within another one, or after a failure")
        if self.user is not None and mechanism != self.mechanism:
            raise SaslFailed(
                f"the mechanism was {self.mechanism} before, and must stay the same", self.user
            )
        self.mechanism = mechanism
        self._exchange = found.start()
        return True

    def respond(self, message: bytes, wall_ms: int) -> SaslStep | BlockingCheck:
        """Process the client's next SASL message. If a BlockingCheck is returned, run it in a
        thread and pass its result to `proceed`."""
        if self._exchange is None:
            raise SaslFailed("the client has not chosen a mechanism")
        # Fail closed: the connection counts as failed until `proceed` gets this step's result, so
        # an exception cannot leave the exchange usable.
        self._current, self._exchange = self._exchange, _FAILED  # until it has not
        result = self._current.respond(message)
        return result if isinstance(result, BlockingCheck) else self.proceed(result, wall_ms)

    def proceed(self, result: bytes | Authenticated, wall_ms: int) -> SaslStep:
        """Turn the SASL mechanism's result, a challenge or an authenticated user, into the response
        to the client. Raise SaslFailed if the client re-authenticates as another user, or if the
        user's credentials were changed during the authentication."""
        if isinstance(result, bytes):
            self._exchange = self._current
            return SaslStep(result)
        if self.user not in (None, result.user):
            raise SaslFailed(
                f"the user was {self.user} before, and must stay the same", result.user
            )
        if not result.is_valid():
            raise SaslFailed("the user's credentials have just changed", result.user)
        may_be = self.rules.mechanisms[self.mechanism].may_be
        if not may_be(result.user):
            raise SaslFailed(NAME_IS_TAKEN, result.user)
        self._exchange = None
        self.user, self.groups, self.recheck = result.user, result.groups, result.recheck
        self.is_valid = lambda: result.is_valid() and may_be(result.user)
        return SaslStep(result.answer, done=True, lifetime_ms=self._lifetime_ms(result, wall_ms))

    def _lifetime_ms(self, accepted: Authenticated, wall_ms: int) -> int | None:
        limits = []
        if most := self.rules.mechanisms[self.mechanism].lifetime_ms_max:
            limits.append(min(most, LIFETIME_MS_MAX))
        if accepted.expires_ms is not None:
            limits.append(min(max(0, accepted.expires_ms - wall_ms), LIFETIME_MS_MAX))
        return min(limits, default=None)
