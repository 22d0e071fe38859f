"""Asks a directory again and again about the users of open connections, since it reports no
changes by itself.

All connections of a user share one check. While the directory does not answer, they stay as they
are, and the checks slow down.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Done,
    NotReady,
    Recheck,
    SaslFailed,
)
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

log = get_logger()

INTERVAL_US: Final = 20_000_000
"""A user is checked this often. With the time for which a password is cached, that is less than a
minute."""
AT_ONCE_MAX: Final = 4
"""The other threads stay free for logins."""
GAP_US: Final = 40_000
"""Checks start in bursts of at most AT_ONCE_MAX, which are at least this far apart."""
OUTAGE_PAUSE_US: Final = 5_000_000


@dataclass(slots=True)
class _User:
    check: BlockingCheck
    due_us: int
    connections: set[int] = field(default_factory=set)


class Rechecks:
    """Runs the periodic checks of a broker's connections, the most overdue first."""

    def __init__(
        self,
        reactor: Reactor,
        timeouts: Timeouts,
        run: Callable[[BlockingCheck, Done], None],
        on_result: Callable[[int, Authenticated | SaslFailed], None],
    ) -> None:
        """`on_result` gets a connection's id, and what the directory says about its user."""
        self._reactor = reactor
        self._timeouts = timeouts
        self._run = run
        self._on_result = on_result
        self._users: OrderedDict[Hashable, _User] = OrderedDict()
        """In the order in which they are due."""
        self._keys: dict[int, Hashable] = {}
        self._running = 0
        self._paused_until_us = 0
        self._is_failing = False
        self._timeout: Timeout | None = None

    def watch(self, connection_id: int, recheck: Recheck) -> None:
        """Begin to check the user of a connection that has just authenticated."""
        self.forget(connection_id)
        new = _User(recheck.check, self._reactor.now_us() + INTERVAL_US)
        self._users.setdefault(recheck.key, new).connections.add(connection_id)
        self._keys[connection_id] = recheck.key
        self._schedule()

    def forget(self, connection_id: int) -> None:
        """Stop checking for a connection, if it is watched."""
        key = self._keys.pop(connection_id, None)
        if key is not None:
            self._users[key].connections.remove(connection_id)
            if not self._users[key].connections:
                del self._users[key]

    def _schedule(self) -> None:
        if self._users and self._timeout is None and self._running < AT_ONCE_MAX:
            due_us = max(next(iter(self._users.values())).due_us, self._paused_until_us)
            self._timeout = self._timeouts.add(due_us, self._start_due)

    def _start_due(self) -> None:
        now_us, due = self._reactor.now_us(), []
        self._timeout = None
        while self._users and self._running < AT_ONCE_MAX and now_us >= self._paused_until_us:
            key, user = next(iter(self._users.items()))
            if user.due_us > now_us:
                break
            user.due_us = now_us + INTERVAL_US
            self._users.move_to_end(key)
            self._running += 1
            due.append(user)
        self._paused_until_us = max(self._paused_until_us, now_us + GAP_US)
        for user in due:
            self._run(user.check, partial(self._checked, user))
        self._schedule()

    def _checked(self, user: _User, result: bytes | Authenticated | SaslFailed | NotReady) -> None:
        assert not isinstance(result, bytes)
        self._running -= 1
        was_failing, self._is_failing = self._is_failing, isinstance(result, NotReady)
        if isinstance(result, NotReady):
            self._paused_until_us = self._reactor.now_us() + OUTAGE_PAUSE_US
            if not was_failing:
                log.warning("connected users cannot be checked, and stay", reason=str(result))
        else:
            for connection_id in list(user.connections):
                self._on_result(connection_id, result)
        self._schedule()
