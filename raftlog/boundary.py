"""Decides whether an unexpected exception ends only one request or periodic run, or the process.

Whoever catches such an exception gives it to `Boundary.contain`, which decides by its traceback. If
it has passed through a protected module, that module's state may be half changed, and the process
ends. So new code in these modules is protected automatically, and no caller can decide otherwise.
Any other exception is *contained*: it is counted, logged once, and shown in health reports for
`RECENT_US`.

The one exception is state that can be thrown away and built again, such as a coordinator's. Its
modules are declared `discardable`, and do not count for a caller that does throw it away.

A *place* is a label for where an exception was caught, such as "request Produce".

Nothing here runs until something is raised.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from traceback import walk_tb
from typing import NamedTuple

from raftlog import errors
from raftlog.interruptions import signal_exception
from raftlog.logs import get_logger
from raftlog.only_reads import is_marked
from raftlog.seams import Reactor, Timer

log = get_logger()

EVENT = "unexpected exception contained"
"""An unexpected exception that fails only one request or task, and not the process, is logged under
this event name."""
RECENT_US = 15 * 60 * 1_000_000
"""Health reports show an unexpected exception that the process has survived for this long after it
last occurred."""
PAUSE_US = 5_000_000
"""A failed run of a periodic task is retried after this time, unless the task has scheduled its
next run itself."""
PLACES_MAX = 200
"""Unexpected exceptions that the process survives are counted by the label of the code that caught
them, such as "request Produce", for at most this many labels. The rest are counted together as
`OTHERS`."""
OTHERS = "others"
CAUSES_MAX = 8
"""At most this many different unexpected exceptions are logged for each label of the code that
catches them, such as "request Produce". Further ones are only counted."""

_REFUSALS = (
    errors.NotLeader,
    errors.Overloaded,
    errors.ChangeRefused,
    errors.Misconfigured,
    errors.GroupOffline,
)
_REFUSERS = ("raftlog.core.", "raftlog.engine.group.")
"""An exception that passes through the Raft implementation normally ends the process. Errors that
merely refuse a request (`_REFUSALS`, such as ChangeRefused) do not if they come from modules with
these prefixes, which raise them before changing any state."""
_WRITES = frozenset({"pwrite", "sync", "sync_directory"})
"""An OSError from one of these methods of `seams.File` or `seams.FileSystem` is a failed write, and
always ends the process."""

Frame = tuple[str, str, int]
"""A traceback's frame is reduced to its module (with a trailing dot), its function and its line
number."""


class ContainedFault(NamedTuple):
    """A summary of the unexpected exceptions that were contained at one place in the code."""

    place: str
    total: int
    error: str
    """The type name of the latest exception. Its message may contain clients' data, so only the log
    has that."""
    is_recent: bool

    def sentence(self) -> str:
        """Return one sentence for a health report, which says which unexpected exception the
        process has survived, where, and how often."""
        times = "once" if self.total == 1 else f"{self.total} times"
        return f"an unexpected {self.error} was contained in {self.place} ({times}): see the log"


@dataclass(slots=True)
class _Place:
    total: int = 0
    last_us: int = 0
    error: str = ""
    logged: set[tuple[str, Frame | None]] = field(default_factory=set)


class Contained(NamedTuple):
    """One contained exception, and where it was caught. Tests collect these with `watching`."""

    place: str
    error: Exception


_watchers: list[tuple[str | None, list[Contained]]] = []


@contextmanager
def watching(*, expected: str | None = None) -> Iterator[list[Contained]]:
    """Collect, for a test, the unexpected exceptions that this process catches and survives during
    the `with` block. If such blocks are nested, the innermost one that matches gets each exception.

    With `expected`, only exceptions match whose place (the label of the code that caught them, such
    as "request Produce") has that prefix. They are then survived even by a `Boundary` that is set
    to treat every exception as fatal.
    """
    watcher: tuple[str | None, list[Contained]] = (expected, [])
    _watchers.append(watcher)
    try:
        yield watcher[1]
    finally:
        _watchers[:] = [each for each in _watchers if each is not watcher]


def _tell_watchers(place: str, error: Exception) -> bool:
    """Report an unexpected, non-fatal exception to the innermost `with watching()` block of a test
    that matches `place`, the label of the code that caught it. Return whether that block has
    declared the exception as expected."""
    for expected, seen in reversed(_watchers):
        if place.startswith(expected or ""):
            seen.append(Contained(place, error))
            return expected is not None
    return False


def _drop_tracebacks(error: BaseException | None) -> None:
    """Drop the traceback of `error`, and of each exception during whose handling it was raised."""
    while error is not None and error.__traceback__ is not None:
        error.__traceback__ = None
        error = error.__context__


def _raise(error: Exception) -> None:
    raise error


class Boundary:
    """Decides whether an unexpected exception ends the process, or only the request or task in
    which it was raised. It logs and counts those that the process survives."""

    def __init__(
        self,
        now_us: Callable[[], int],
        fatal: Callable[[Exception], None] = _raise,
        *,
        strict: bool = False,
    ) -> None:
        """`fatal` is called to end the process after an unexpected exception that it must not
        survive. With `strict`, which simulations use, that applies to every unexpected
        exception."""
        self.strict = strict
        self._now_us = now_us
        self._fatal = fatal
        self._places: dict[str, _Place] = {}
        self._protected: tuple[str, ...] = ()
        self._discardable: tuple[str, ...] = ()
        self._deliberate: tuple[type[Exception], ...] = (
            errors.RaftError,
            errors.WouldBlock,
            errors.ReadFailed,
        )
        self.protect("raftlog.core", "raftlog.engine", "raftlog.wal", "raftlog.disk")

    def protect(self, *modules: str) -> None:
        """Declare modules or packages whose state must not be left half changed. An unexpected
        exception that passes through one ends the process, unless all its frames there are of
        functions marked `only_reads`."""
        self._protected += tuple([f"{module}." for module in modules])

    def discardable(self, *modules: str) -> None:
        """Declare protected modules or packages whose state can be thrown away and built again. An
        exception may pass through them if its catcher does that (`discards_state` of `contain`).

        Within them, whatever a function marked `only_reads` calls is trusted to only read too.
        """
        self._discardable += tuple([f"{module}." for module in modules])

    def deliberate(self, *kinds: type[Exception]) -> None:
        """Declare exception types that are part of normal operation, even when they come from a
        module in which unexpected exceptions are fatal (see `protect`).

        If a handler of such an exception then fails, the original one in its chain does not make
        the new error fatal.
        """
        self._deliberate += kinds

    def contain(self, place: str, error: Exception, *, discards_state: bool = False) -> bool:
        """Handle an unexpected exception that was caught at `place`: log and count it, or end the
        process if it is fatal (see `is_fatal`).

        `place`, such as "request Produce", becomes a metric's label, so it must not include names
        that users choose. If the result is True, abandon the request or task, and continue. If it
        is False, the process is ending, so send no response.
        """
        is_fatal = self.is_fatal(error, discards_state=discards_state)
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
            _drop_tracebacks(error)
        return True

    def run(self, place: str, callback: Callable[..., object], *args: object) -> bool:
        """Call `callback(*args)`, and return whether it succeeded. An exception is logged and
        counted under the label `place`, or ends the process if it is fatal (see `contain`)."""
        try:
            callback(*args)
        except Exception as error:
            self.contain(place, error)
            return False
        return True

    def faults(self) -> list[ContainedFault]:
        """Return a summary of the unexpected exceptions that the process has survived since it
        started, one for each place in the code that caught some."""
        since_us = self._now_us() - RECENT_US
        return [
            ContainedFault(place, known.total, known.error, known.last_us > since_us)
            for place, known in sorted(self._places.items())
        ]

    def is_fatal(self, error: BaseException, *, discards_state: bool = False) -> bool:
        """Return whether `error` must end the process: it is a failed disk write, or has passed
        through a module whose state it may have left half changed (see `protect`).

        The exceptions that it wraps are checked too, so raising another one in their place hides
        nothing. With `discards_state`, the `discardable` modules do not count.

        The exception of a signal handler is always fatal: it is no bug of the request that it has
        interrupted, and the program waits for it.
        """
        if signal_exception(error) is not None:
            return True
        waiting, seen = [error], {id(error)}
        while waiting:
            each = waiting.pop()
            if isinstance(each, errors.DiskFailed):
                return True
            is_handled = each is not error and isinstance(each, self._deliberate)
            if not is_handled and self._has_crossed(each, discards_state):
                return True
            members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
            for inner in (each.__cause__, None if is_handled else each.__context__, *members):
                if inner is not None and id(inner) not in seen:
                    seen.add(id(inner))
                    waiting.append(inner)
        return False

    def _has_crossed(self, error: BaseException, discards_state: bool) -> bool:
        frames = _frames(error)
        if isinstance(error, OSError) and any(function in _WRITES for _, function, _ in frames):
            return True
        if isinstance(error, _REFUSALS):
            while frames and frames[-1][0].startswith(_REFUSERS):
                frames.pop()
        is_harmless = discards_state
        for module, function, _ in frames:
            if module.startswith(self._discardable):
                is_harmless = is_harmless or is_marked(module[:-1], function)
                if is_harmless:
                    continue
            if self._is_protected(module, function):
                return True
        return False

    def _is_protected(self, module: str, function: str) -> bool:
        return module.startswith(self._protected) and not is_marked(module[:-1], function)


def _frames(error: BaseException) -> list[Frame]:
    """Return the frames of a traceback, from where `error` was caught to where it was raised.

    Compiled modules add their frames too. A lambda or comprehension takes the name of its calling
    function in the same module.
    """
    frames: list[Frame] = []
    for frame, line in walk_tb(error.__traceback__):
        module, function = f"{frame.f_globals.get('__name__')}.", frame.f_code.co_name
        if function.startswith("<") and frames and frames[-1][0] == module:
            function = frames[-1][1]
        frames.append((module, function, line))
    return frames


def boundary_of(reactor: Reactor) -> Boundary:
    """Return the `Boundary` (the object that decides whether an unexpected exception ends the
    process) that belongs to `reactor`. If `reactor` has none, return one that raises every
    exception again."""
    boundary: Boundary | None = getattr(reactor, "boundary", None)
    return boundary or Boundary(reactor.now_us, strict=True)


class PeriodicTask:
    """Runs recurring work on one timer. If a run raises an exception that is not fatal, it is
    retried later."""

    def __init__(self, reactor: Reactor, name: str, work: Callable[[], object]) -> None:
        """`work` is the function to run periodically. It must call `after` itself to schedule its
        next run."""
        self._reactor = reactor
        self._boundary = boundary_of(reactor)
        self._place = f"duty {name}"  # "duty" is the released spelling in metrics and logs
        self._work = work
        self._timer: Timer | None = None

    @property
    def is_due(self) -> bool:
        """Return whether the periodic task's timer is set for another run."""
        return self._timer is not None

    def after(self, delay_us: int) -> None:
        """Schedule the next run in `delay_us`, replacing any run that is already scheduled."""
        self.cancel()
        self._timer = self._reactor.call_at(self._reactor.now_us() + delay_us, self._fire)

    def cancel(self) -> None:
        """Cancel the periodic task's next run. The task stays idle until `after` or `run` is
        called."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def run(self) -> bool:
        """Run the periodic task's function now, and return whether it finished without an
        exception."""
        return self.step(self._work)

    def step(self, callback: Callable[..., object], *args: object) -> bool:
        """Call `callback(*args)` on behalf of this periodic task, for example to continue when a
        background job has finished, and return whether it succeeded. An exception is handled like
        one from the task's own function, and schedules a retry of the task."""
        if self._boundary.run(self._place, callback, *args):
            return True
        if self._timer is None:
            self.after(PAUSE_US)
        return False

    def later(self, callback: Callable[..., object]) -> Callable[..., None]:
        """Wrap `callback` so that, whoever calls it later, an exception in it counts as a failure
        of this periodic task, and schedules a retry of the task."""

        def call(*args: object) -> None:
            self.step(callback, *args)

        return call

    def _fire(self) -> None:
        self._timer = None
        self.run()
