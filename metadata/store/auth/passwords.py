"""Hashes and checks passwords with bcrypt, as etcd does, so that snapshots can move users between
the two."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from metadata.store.auth.changes import AuthErrorReason
from metadata.store.errors import AuthRefused, Unavailable
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor

COST = 10
"""New hashes have this bcrypt cost, which is etcd's default."""
PASSWORD_BYTES_MAX: Final = 72
"""bcrypt ignores the bytes of a password beyond this length."""
THREADS_MAX: Final = 2
WAITING_MAX: Final = 1_024
WAITING_PER_USER_MAX: Final = 256

Run = Callable[[Callable[[], object], Callable[[BaseException | None], None]], None]
"""Runs a job in a thread, as `Reactor.offload` does."""


class NoThread(Exception):
    """The operating system has refused to start another thread."""


def check_length(password: bytes) -> None:
    """Raise AuthRefused if a new password is longer than bcrypt allows."""
    if len(password) > PASSWORD_BYTES_MAX:
        text = f"a password has at most {PASSWORD_BYTES_MAX} bytes"
        raise AuthRefused(text, AuthErrorReason.LONG_PASSWORD)


def hash_password(password: bytes) -> bytes:
    """Hash a password with a new salt. This blocks, so call it in a thread."""
    import bcrypt  # most stores have no passwords

    return bcrypt.hashpw(password, bcrypt.gensalt(COST, b"2a"))


def is_right(password: bytes, hashed: bytes) -> bool:
    """Return whether the password matches the hash. This blocks even if there is no valid hash, so
    that the response time does not reveal which users exist."""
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
    """The queue of one member's bcrypt jobs.

    Users take turns, so that a flood of attempts with one name, or with unknown names, does not
    keep other users from authenticating.
    """

    def __init__(self, reactor: Reactor) -> None:
        self.run: Run = partial(reactor.offload, background=True)
        """Runs a job in a thread. Hosts replace it, so that hashing has threads of its own."""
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
        """Queue `work`, and call `done` with its result, or with None if it could not run.

        The job is dropped if `wanted()` is false when its turn comes. Raises Unavailable if the
        queue is full.
        """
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
