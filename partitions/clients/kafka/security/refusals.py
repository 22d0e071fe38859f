"""Decides when a long-running program logs in again after a broker has refused it.

Until the program has worked once, a refusal means wrong settings, and stays a final error. From
then on it is an outage like any other: it is logged, and becomes a retriable error. There are two
exceptions. A password of PLAIN pauses for long, because a directory locks an account after a few
wrong ones. And if only a restart can bring another password, the program may prefer to end.
"""

import math
import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from partitions.clients.kafka import Address, ClientError, FailureStage
from partitions.clients.kafka.security.authentication import Password, SecretRefused
from partitions.clients.kafka.security.interfaces import Authenticator

PASSWORD_PAUSE_S: Final = 15 * 60.0
"""No connection tries a refused password for this long, if it is one of PLAIN, or while the
previous password still works."""
PAUSE_S: Final = 1.0
"""After any other refusal, no connection to that broker is opened for this long."""
SCRAM_PAUSE_MAX_S: Final = 10.0
"""That pause doubles up to this limit while the broker refuses a password of SCRAM."""
PATIENCE_S: Final = 10.0
"""A program that may end outlasts refusals for this long, as when its user is created anew."""
TURN_S: Final = 2.0
"""A login waits at most this long for the outcome of another one with the same password."""
TRUSTED_S: Final = 0.5
"""For this long after a broker has accepted the password, logins do not wait for each other."""


class _Refusal(NamedTuple):
    reason: str
    at_s: float
    pause_s: float
    password: Password | None = None
    """The password that was refused. Another one may be tried at once."""
    is_final: bool = False

    def delays(self, credentials: Authenticator | None, now_s: float) -> bool:
        applies = self.password is None or self.password is credentials
        return applies and now_s < self.at_s + self.pause_s

    def error(self) -> ClientError:
        stage = FailureStage.SETTINGS if self.is_final else FailureStage.UNREACHABLE
        return ClientError(self.reason, stage, is_credential_rejected=True)


class LoginRefusals:
    """Tracks the refused logins of all of a program's connections to one cluster.

    It is thread-safe. A password is identified by its object: one that was read again from a
    changed file is a new one, even if its text is the same.
    """

    def __init__(
        self,
        log: Callable[[str], None],
        now_s: Callable[[], float] = time.monotonic,
        *,
        is_password_fixed: Callable[[], bool] = lambda: False,
        may_end: bool = False,
    ) -> None:
        """`is_password_fixed` returns whether the password, or OAuth's client secret, cannot be
        read again. With `may_end`, a lasting refusal of such a one is a final error."""
        self.has_worked = False
        """Set once a broker has served a request that needs a login."""
        self._log, self._now_s = log, now_s
        self._is_password_fixed, self._may_end = is_password_fixed, may_end
        self._refused_since_s = math.inf
        self._changed = threading.Condition()
        self._brokers: dict[Address, _Refusal] = {}
        self._passwords: list[_Refusal] = []
        self._accepted: Password | None = None
        """The password that was last accepted, unless it was refused since."""
        self._trusted_until_s = self._turn_until_s = -math.inf

    def choose(self, address: Address, newest: Authenticator | None) -> Authenticator | None:
        """Return the credentials to log in with, or raise ClientError if none may be tried now.

        A password's file may change before the brokers have the new password. While they refuse
        that one, the user's previous password is returned.
        """
        with self._changed:
            refusal = self._brokers.get(address)
            if refusal is not None and refusal.delays(newest, self._now_s()):
                raise refusal.error()
            if not isinstance(newest, Password):
                return newest
            for refusal in self._passwords:
                if refusal.delays(newest, self._now_s()):
                    if (previous := self._fallback(newest)) is None:
                        raise refusal.error()
                    return previous
            return newest

    def take_turn(self, address: Address, newest: Authenticator | None) -> Authenticator | None:
        """Like `choose`, but first block while another connection is trying a password.

        Otherwise a changed password would be refused once for each connection, because they all
        log in again at the same moment.
        """
        with self._changed:
            if self.has_worked and isinstance(newest, Password):
                self._changed.wait_for(self._is_free, TURN_S)
            chosen = self.choose(address, newest)
            self._turn_until_s = self._now_s() + TURN_S
            return chosen

    def _is_free(self) -> bool:
        return not self._trusted_until_s <= self._now_s() < self._turn_until_s

    def end_turn(self) -> None:
        """Let the next login begin. Call this after the outcome of one was recorded."""
        with self._changed:
            self._turn_until_s = -math.inf
            self._changed.notify_all()

    def accepted(self, address: Address, used: Authenticator | None) -> None:
        """Record that the broker at `address` has accepted these credentials."""
        with self._changed:
            was_refused = self._brokers.pop(address, None) is not None
            self._refused_since_s = math.inf
            if isinstance(used, Password):
                was_refused |= self._accepted is None and bool(self._passwords)
                self._accepted, self._trusted_until_s = used, self._now_s() + TRUSTED_S
        if was_refused:
            self._log(f"{address} accepts the login again")

    def refused(
        self, address: Address, used: Authenticator | None, error: ClientError
    ) -> ClientError:
        """Record a failure of TLS or SASL, and return the error to raise in its place."""
        if error.failure is not FailureStage.SETTINGS or not self.has_worked:
            return error
        if error.is_closed_at_once:  # as by a broker that stops, so the advice on settings is wrong
            reason = "the connection was closed without a response"
            return ClientError(reason, FailureStage.UNREACHABLE, is_closed_at_once=True)
        password = used if error.is_credential_rejected and isinstance(used, Password) else None
        refusal = _Refusal(error.reason, self._now_s(), PAUSE_S, password)
        is_wrong = password is not None or isinstance(error, SecretRefused)
        is_fixed = is_wrong and self._is_password_fixed()
        with self._changed:
            if is_fixed and self._may_end:
                refusal = refusal._replace(is_final=self._gives_up(password))
            if password is not None:
                self._distrust(password)
            if password is not None and (_may_lock(password) or self._fallback(password)):
                self._pause_everywhere(refusal)
                plan = _plan_for_password(is_fixed)
            else:
                is_new = self._pause_broker(address, refusal)
                plan = "trying again" if is_new else ""
        if plan and not refusal.is_final:
            self._log(f"the login at {address} has failed: {error.reason}; {plan}")
        return refusal.error()

    def _gives_up(self, password: Password | None) -> bool:
        self._refused_since_s = min(self._refused_since_s, self._now_s())
        if password is not None and _may_lock(password):
            return True
        return self._now_s() >= self._refused_since_s + PATIENCE_S

    def _distrust(self, password: Password) -> None:
        self._trusted_until_s = -math.inf
        if password == self._accepted:
            # The brokers have a new password, which may be the one that they refused earlier.
            self._accepted, self._passwords = None, []

    def _fallback(self, password: Password) -> Password | None:
        """Return the last accepted password, if it is one of the same user."""
        is_same_user = self._accepted is not None and self._accepted.user == password.user
        return self._accepted if is_same_user else None

    def _pause_everywhere(self, refusal: _Refusal) -> None:
        # One other is kept: a slow login with the previous password may end after a newer one.
        others = [each for each in self._passwords if each.password is not refusal.password][-1:]
        self._passwords = [*others, refusal._replace(pause_s=PASSWORD_PAUSE_S)]

    def _pause_broker(self, address: Address, refusal: _Refusal) -> bool:
        """Record one broker's refusal, and return whether it differs from its last one."""
        before = self._brokers.get(address)
        self._brokers[address] = refusal
        if before is None or before.reason != refusal.reason:
            return True
        if before.password is not refusal.password:
            return True
        if refusal.password is not None:
            pause_s = min(2 * before.pause_s, SCRAM_PAUSE_MAX_S)
            self._brokers[address] = refusal._replace(pause_s=pause_s)
        return False


def _may_lock(password: Password) -> bool:
    """Return whether brokers may check this password in a directory, which can lock the account."""
    return password.mechanism == "PLAIN"


def _plan_for_password(is_fixed: bool) -> str:
    pause = f"in {PASSWORD_PAUSE_S / 60:g} minutes"
    if is_fixed:
        return f"this password is tried again {pause}, and another one needs a restart"
    return f"this password is tried again when its file changes, or {pause}"
