"""The authentication of one connection: it chooses a mechanism, exchanges messages, and may
re-authenticate.

A connection keeps its user and mechanism (KIP-368): whoever wants others has to connect again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from partitions.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Exchange,
    SaslFailed,
    always,
)

if TYPE_CHECKING:
    from partitions.security.sasl.json_web_tokens import IssuerKeys

LIFETIME_MS_MAX: Final = 100 * 365 * 86_400_000
"""Java's clients count it in nanoseconds, with 64 bits."""


class EnabledMechanism(NamedTuple):
    """An enabled mechanism of a listener."""

    start: Callable[[], Exchange]
    lifetime_ms_max: int = 0
    """connections.max.reauth.ms; 0: clients need not re-authenticate."""
    keys: IssuerKeys | None = None
    """Those of OAUTHBEARER, to be fetched by the host."""


@dataclass(frozen=True, slots=True)
class SaslRules:
    """How the clients of a listener authenticate."""

    mechanisms: Mapping[str, EnabledMechanism] = field(default_factory=dict)
    request_bytes_max: int = 524_288
    """sasl.server.max.receive.size"""
    failure_delay_us: int = 100_000
    """connection.failed.authentication.delay.ms"""


class SaslStep(NamedTuple):
    """The answer to one message."""

    answer: bytes | None
    done: bool = False
    """The client is authenticated."""
    lifetime_ms: int | None = None
    """When `done`: the client must re-authenticate within this time; None: never."""


class _Failed:
    """After a failure there is no second attempt on the same connection."""

    def respond(self, message: bytes) -> Authenticated:
        raise SaslFailed("the authentication has failed before")


_FAILED = _Failed()


class Authentication:
    """A state machine without a clock. After SaslFailed the connection has to be closed."""

    __slots__ = ("_current", "_exchange", "is_valid", "mechanism", "rules", "user")

    def __init__(self, rules: SaslRules) -> None:
        self.rules = rules
        self.mechanism = ""
        self.user: str | None = None
        """None until the first authentication."""
        self.is_valid: Callable[[], bool] = always
        """Are the client's credentials still valid?"""
        self._exchange: Exchange | None = None
        """What the next message is for."""
        self._current: Exchange = _FAILED
        """What the last message was for."""

    def choose(self, mechanism: str) -> bool:
        """Start an authentication. False: the listener does not have this mechanism."""
        found = self.rules.mechanisms.get(mechanism)
        if found is None:
            return False
        if self._exchange is not None:
            raise SaslFailed("an authentication was started within another one, or after a failure")
        if self.user is not None and mechanism != self.mechanism:
            raise SaslFailed(f"the mechanism was {self.mechanism} before", self.user)
        self.mechanism = mechanism
        self._exchange = found.start()
        return True

    def respond(self, message: bytes, wall_ms: int) -> SaslStep | BlockingCheck:
        """The answer to the client's next message. Blocking: pass its result to `proceed`."""
        if self._exchange is None:
            raise SaslFailed("the client has not chosen a mechanism")
        self._current, self._exchange = self._exchange, _FAILED  # until it has not
        result = self._current.respond(message)
        return result if isinstance(result, BlockingCheck) else self.proceed(result, wall_ms)

    def proceed(self, result: bytes | Authenticated, wall_ms: int) -> SaslStep:
        """The answer to the client, from that of the mechanism."""
        if isinstance(result, bytes):
            self._exchange = self._current
            return SaslStep(result)
        if self.user not in (None, result.user):
            raise SaslFailed(f"the user was {self.user} before", result.user)
        if not result.is_valid():
            raise SaslFailed("the user's credentials have just changed", result.user)
        self._exchange = None
        self.user, self.is_valid = result.user, result.is_valid
        return SaslStep(result.answer, done=True, lifetime_ms=self._lifetime_ms(result, wall_ms))

    def _lifetime_ms(self, accepted: Authenticated, wall_ms: int) -> int | None:
        limits = []
        if most := self.rules.mechanisms[self.mechanism].lifetime_ms_max:
            limits.append(min(most, LIFETIME_MS_MAX))
        if accepted.expires_ms is not None:
            limits.append(min(max(0, accepted.expires_ms - wall_ms), LIFETIME_MS_MAX))
        return min(limits, default=None)
