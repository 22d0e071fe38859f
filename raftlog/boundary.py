"""The boundary of a fault: an unexpected exception ends one request, or one periodic run.

Whoever catches such an exception gives it to `Boundary.contain`, which decides by its traceback. If
it has passed through a protected module, that module's state may be half changed, and the process
ends. So new code in these modules is protected without a word, and no caller can decide otherwise.
Any other exception is counted, logged once, and shown by health for `RECENT_US`.

Nothing here runs until something is raised.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from traceback import walk_tb
from typing import NamedTuple

from raftlog import errors
from raftlog.logs import get_logger
from raftlog.only_reads import is_marked
from raftlog.seams import Reactor, Timer

log = get_logger()

EVENT = "unexpected exception contained"
"""The line in the log."""
RECENT_US = 15 * 60 * 1_000_000
"""Health shows a place for so long after its last exception."""
PAUSE_US = 5_000_000
"""A failed run is tried again after this time, unless its periodic task has set another."""
PLACES_MAX = 200
"""Further places are counted together, as `OTHERS`."""
OTHERS = "others"
CAUSES_MAX = 8
"""So many different exceptions are logged for each place."""

_REFUSALS = (
    errors.NotLeader,
    errors.Overloaded,
    errors.ChangeRefused,
    errors.Misconfigured,
    errors.GroupOffline,
)
_REFUSERS = ("raftlog.core.", "raftlog.engine.group.")
"""These modules raise `_REFUSALS` as their answer to a call, before they change anything."""
_WRITES = frozenset({"pwrite", "sync", "sync_directory"})
"""The methods of `seams.File` and `seams.FileSystem` whose failure is final."""

Frame = tuple[str, str, int]
"""The module with a dot at its end, the function, and the line."""


class ContainedFault(NamedTuple):
    """The exceptions that were contained at one place."""

    place: str
    total: int
    error: str
    """The type of the last one. Its text may have clients' data, and is only in the log."""
    is_recent: bool

    def sentence(self) -> str:
        """For health."""
        times = "once" if self.total == 1 else f"{self.total} times"
        return f"an unexpected {self.error} was contained in {self.place} ({times}): see the log"


@dataclass(slots=True)
class _Place:
    total: int = 0
    last_us: int = 0
    error: str = ""
    logged: set[tuple[str, Frame | None]] = field(default_factory=set)


class Contained(NamedTuple):
    """One exception, as tests see it."""

    place: str
    error: Exception


_watchers: list[tuple[str | None, list[Contained]]] = []


@contextmanager
def watching(*, expected: str | None = None) -> Iterator[list[Contained]]:
    """For tests: collect what any boundary of this process contains. The innermost block gets it.

    With `expected`, only at places that begin so; there, strict boundaries contain it too.
    """
    watcher: tuple[str | None, list[Contained]] = (expected, [])
    _watchers.append(watcher)
    try:
        yield watcher[1]
    finally:
        _watchers[:] = [each for each in _watchers if each is not watcher]


def _tell_watchers(place: str, error: Exception) -> bool:
    """Returns whether a test expects the exception."""
    for expected, seen in reversed(_watchers):
        if place.startswith(expected or ""):
            seen.append(Contained(place, error))
            return expected is not None
    return False


def _raise(error: Exception) -> None:
    raise error


class Boundary:
    """Decides about the unexpected exceptions of one process, and counts those that it contains."""

    def __init__(
        self,
        now_us: Callable[[], int],
        fatal: Callable[[Exception], None] = _raise,
        *,
        strict: bool = False,
    ) -> None:
        """`fatal` ends the process. `strict`, for simulations: every exception is fatal."""
        self.strict = strict
        self._now_us = now_us
        self._fatal = fatal
        self._places: dict[str, _Place] = {}
        self._protected: tuple[str, ...] = ()
        self._deliberate: tuple[type[Exception], ...] = (
            errors.RaftError,
            errors.WouldBlock,
            errors.ReadFailed,
        )
        self.protect("raftlog.core", "raftlog.engine", "raftlog.wal", "raftlog.disk")

    def protect(self, *modules: str) -> None:
        """An exception that passes through these modules or packages ends the process, unless
        all its functions there are marked `only_reads`."""
        self._protected += tuple([f"{module}." for module in modules])

    def deliberate(self, *kinds: type[Exception]) -> None:
        """Protected modules raise these on purpose: to fail while handling one is not fatal."""
        self._deliberate += kinds

    def contain(self, place: str, error: Exception) -> bool:
        """Decide about an exception that was caught at `place`, such as "request Produce". That is
        a metric's label, so it has no names of topics or clients.

        True: end the request or the run, and go on. False: the process ends, so answer nothing.
        """
        is_fatal = self.is_fatal(error)
        is_expected = not is_fatal and _tell_watchers(place, error)
        if is_fatal or (self.strict and not is_expected):
            self._fatal(error)
            return False
        if place not in self._places and len(self._places) >= PLACES_MAX:
            place = OTHERS
        known = self._places.setdefault(place, _Place())
        known.total += 1
        known.last_us, known.error = self._now_us(), type(error).__name__
        cause = known.error, next(reversed(_frames(error)), None)
        if cause not in known.logged and len(known.logged) < CAUSES_MAX:
            known.logged.add(cause)
            log.error(EVENT, place=place, exc_info=error)
        if is_expected:  # the test keeps it, and its frames would keep the request's bytes
            error.__traceback__ = None
        return True

    def run(self, place: str, callback: Callable[..., object], *args: object) -> bool:
        """Call `callback(*args)`, and `contain` its exception. True if it raised none."""
        try:
            callback(*args)
        except Exception as error:
            self.contain(place, error)
            return False
        return True

    def faults(self) -> list[ContainedFault]:
        """The places at which exceptions were contained since the start."""
        since_us = self._now_us() - RECENT_US
        return [
            ContainedFault(place, known.total, known.error, known.last_us > since_us)
            for place, known in sorted(self._places.items())
        ]

    def is_fatal(self, error: BaseException) -> bool:
        """Is this a failed write, or has it passed through a protected module? The same goes for
        the exceptions that it wraps, so it does not help to raise another one in their place."""
        waiting, seen = [error], {id(error)}
        while waiting:
            each = waiting.pop()
            if isinstance(each, errors.DiskFailed):
                return True
            is_handled = each is not error and isinstance(each, self._deliberate)
            if not is_handled and self._has_crossed(each):
                return True
            members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
            for inner in (each.__cause__, None if is_handled else each.__context__, *members):
                if inner is not None and id(inner) not in seen:
                    seen.add(id(inner))
                    waiting.append(inner)
        return False

    def _has_crossed(self, error: BaseException) -> bool:
        frames = _frames(error)
        if isinstance(error, OSError) and any(function in _WRITES for _, function, _ in frames):
            return True
        if isinstance(error, _REFUSALS):
            while frames and frames[-1][0].startswith(_REFUSERS):
                frames.pop()
        return any(self._is_protected(module, function) for module, function, _ in frames)

    def _is_protected(self, module: str, function: str) -> bool:
        return module.startswith(self._protected) and not is_marked(module[:-1], function)


def _frames(error: BaseException) -> list[Frame]:
    """From where it was caught to where it was raised. Compiled modules add theirs too. Lambdas and
    comprehensions are left out if their function is there."""
    frames: list[Frame] = []
    for frame, line in walk_tb(error.__traceback__):
        module, function = f"{frame.f_globals.get('__name__')}.", frame.f_code.co_name
        if function.startswith("<") and frames and frames[-1][0] == module:
            function = frames[-1][1]
        frames.append((module, function, line))
    return frames


def boundary_of(reactor: Reactor) -> Boundary:
    """The boundary of the engine whose reactor this is. With any other, exceptions are raised."""
    boundary: Boundary | None = getattr(reactor, "boundary", None)
    return boundary or Boundary(reactor.now_us, strict=True)


class PeriodicTask:
    """Runs some work again and again, with one timer. A run that fails is tried again."""

    def __init__(self, reactor: Reactor, name: str, work: Callable[[], object]) -> None:
        """`work` is one run, and calls `after` if there is more to do."""
        self._reactor = reactor
        self._boundary = boundary_of(reactor)
        self._place = f"duty {name}"  # "duty" is the released spelling in metrics and logs
        self._work = work
        self._timer: Timer | None = None

    @property
    def is_due(self) -> bool:
        """Is a run scheduled?"""
        return self._timer is not None

    def after(self, delay_us: int) -> None:
        """Schedule the next run, in place of one that is scheduled."""
        self.cancel()
        self._timer = self._reactor.call_at(self._reactor.now_us() + delay_us, self._fire)

    def cancel(self) -> None:
        """No run follows, until `after` or `run`."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def run(self) -> bool:
        """Run the work now. True if it raised nothing."""
        return self.step(self._work)

    def step(self, callback: Callable[..., object], *args: object) -> bool:
        """Continue a run, for example in the callback of a job. True if it raised nothing."""
        if self._boundary.run(self._place, callback, *args):
            return True
        if self._timer is None:
            self.after(PAUSE_US)
        return False

    def later(self, callback: Callable[..., object]) -> Callable[..., None]:
        """`callback` as a `step`, for somebody else to call."""

        def call(*args: object) -> None:
            self.step(callback, *args)

        return call

    def _fire(self) -> None:
        self._timer = None
        self.run()
