"""Hashes of passwords. They are bcrypt's, as in etcd, so that users move with snapshots."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from metadata.store.auth.changes import AuthErrorReason
from metadata.store.errors import AuthRefused, Unavailable
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor

COST = 10
"""etcd's default."""
PASSWORD_BYTES_MAX: Final = 72
"""bcrypt ignores the rest."""
THREADS_MAX: Final = 2
WAITING_MAX: Final = 1_024
WAITING_PER_USER_MAX: Final = 256

Run = Callable[[Callable[[], object], Callable[[BaseException | None], None]], None]
"""Runs a job in a thread, as `Reactor.offload`."""


class NoThread(Exception):
    """The system allows no further thread."""


def check_length(password: bytes) -> None:
    """Raises AuthRefused for a new password that is too long."""
    if len(password) > PASSWORD_BYTES_MAX:
        text = f"a password has at most {PASSWORD_BYTES_MAX} bytes"
        raise AuthRefused(text, AuthErrorReason.LONG_PASSWORD)


def hash_password(password: bytes) -> bytes:
    """A hash with a new salt. This blocks."""
    import bcrypt  # most stores have no passwords

    return bcrypt.hashpw(password, bcrypt.gensalt(COST, b"2a"))


def is_right(password: bytes, hashed: bytes) -> bool:
    """Whether the hash is that of the password. This blocks, also without a hash: the time does not
    tell which users exist."""
    import bcrypt

    try:
        return bcrypt.checkpw(password[:PASSWORD_BYTES_MAX], hashed)
    except ValueError:
        hash_password(b"")
        return False


class _Job(NamedTuple):
    work: Callable[[], Any]
    wanted: Callable[[], bool]
    done: Callable[[Any], None]


class Hashing:
    """The queue of one member's hashes. Users take turns, so that attempts with one name, or with
    unknown ones, do not keep others from authenticating."""

    def __init__(self, reactor: Reactor) -> None:
        self.run: Run = partial(reactor.offload, background=True)
        """Hosts give it threads of its own."""
        self._boundary = boundary_of(reactor)
        self._waiting: dict[str, deque[_Job]] = {}
        self._count = self._running = 0

    def add(
        self,
        user: str,
        work: Callable[[], Any],
        wanted: Callable[[], bool],
        done: Callable[[Any], None],
    ) -> None:
        """Call `done` with the result of `work`, or with None if it could not run; unless it is not
        `wanted` any more when its turn comes. Raises Unavailable."""
        if self._count >= WAITING_MAX or len(self._waiting.get(user, ())) >= WAITING_PER_USER_MAX:
            raise Unavailable("too many passwords are waiting to be checked")
        self._waiting.setdefault(user, deque()).append(_Job(work, wanted, done))
        self._count += 1
        self._start()

    def _start(self) -> None:
        while self._waiting and self._running < THREADS_MAX:
            user = next(iter(self._waiting))
            jobs = self._waiting.pop(user)
            job = jobs.popleft()
            self._count -= 1
            if jobs:
                self._waiting[user] = jobs
            if job.wanted():
                self._run(job)

    def _run(self, job: _Job) -> None:
        results = list[Any]()

        def finished(error: BaseException | None) -> None:
            self._running -= 1
            if isinstance(error, Exception) and not isinstance(error, NoThread):
                self._boundary.contain("request store password", error)
            job.done(results[0] if results else None)
            self._start()

        self._running += 1
        self.run(lambda: results.append(job.work()), finished)
