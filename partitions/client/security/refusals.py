"""Decides when a long-running program logs in again after a broker has refused it.

Until the program has worked once, a refusal means wrong settings, and stays a final error. From
then on it is an outage like any other: it is logged, and becomes a retriable error. A refused
password is not retried like that, because a directory locks an account after a few wrong ones.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from partitions.client import Address, ClientError, FailureStage
from partitions.client.security.authentication import Password
from partitions.client.security.interfaces import Authenticator

PASSWORD_PAUSE_S: Final = 15 * 60.0
"""After a broker has refused a password, no connection tries it for this long."""
PAUSE_S: Final = 1.0
"""After any other refusal, no connection to that broker is opened for this long."""
TURN_S: Final = 2.0
"""A login waits at most this long for the outcome of another one with the same password."""
TRUSTED_S: Final = 0.5
"""For this long after a broker has accepted the password, logins do not wait for each other."""


class _Refusal(NamedTuple):
    reason: str
    until_s: float


def _retriable(reason: str) -> ClientError:
    return ClientError(reason, FailureStage.UNREACHABLE, is_credential_rejected=True)


class LoginRefusals:
    """Tracks the refused logins of all of a program's connections to one cluster.

    It is thread-safe. A password is identified by its object: one that was read again from a
    changed file is a new one, even if its text is the same.
    """

    def __init__(
        self, log: Callable[[str], None], now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self.has_worked = False
        """Set once a broker has served a request that needs a login."""
        self._log, self._now_s = log, now_s
        self._changed = threading.Condition()
        self._brokers: dict[Address, _Refusal] = {}
        self._passwords: list[tuple[Password, _Refusal]] = []
        self._accepted: Password | None = None
        """The password that was last accepted, unless it was refused since."""
        self._trusted_until_s = self._turn_until_s = -math.inf

    def choose(self, address: Address, newest: Authenticator | None) -> Authenticator | None:
        """Return the credentials to log in with, or raise a retriable ClientError if none may be
        tried now.

        A password's file may change before the brokers have the new password. While they refuse
        that one, the user's previous password is returned.
        """
        with self._changed:
            refusal = self._brokers.get(address)
            if refusal is not None and self._now_s() < refusal.until_s:
                raise _retriable(refusal.reason)
            if not isinstance(newest, Password):
                return newest
            for password, refusal in self._passwords:
                if password is newest and self._now_s() < refusal.until_s:
                    if self._accepted is None or self._accepted.user != newest.user:
                        raise _retriable(refusal.reason)
                    return self._accepted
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
        with self._changed:
            if error.is_credential_rejected and isinstance(used, Password):
                self._password_refused(used, error.reason)
                when = f"when its file changes, or in {PASSWORD_PAUSE_S / 60:g} minutes"
                plan = f"this password is tried again {when}"
            else:
                before = self._brokers.get(address)
                self._brokers[address] = _Refusal(error.reason, self._now_s() + PAUSE_S)
                plan = "" if before and before.reason == error.reason else "trying again"
        if plan:
            self._log(f"the login at {address} has failed: {error.reason}; {plan}")
        return _retriable(error.reason)

    def _password_refused(self, used: Password, reason: str) -> None:
        self._trusted_until_s = -math.inf
        if used == self._accepted:
            # The brokers have a new password, which may be the one that they refused earlier.
            self._accepted, self._passwords = None, []
        # One other is kept: a slow login with the previous password may end after a newer one.
        others = [each for each in self._passwords if each[0] is not used][-1:]
        self._passwords = [*others, (used, _Refusal(reason, self._now_s() + PASSWORD_PAUSE_S))]
