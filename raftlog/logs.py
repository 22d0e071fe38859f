"""Provides loggers that use structlog if the program has configured it, and `logging` otherwise. It
also limits the rate of log lines.

structlog's own default would print to standard output, which belongs to the program.

These loggers never fail. The program's log may be on the very disk that is full, and the line that
reports a failure must not prevent the handling of that failure.
"""

import logging
import sys
from collections import Counter
from collections.abc import Callable
from functools import partial
from importlib import import_module
from traceback import format_exception
from types import FunctionType, SimpleNamespace
from typing import Any

from raftlog.interruptions import raise_if_from_signal
from raftlog.seams import Reactor

WARNING_US = 60_000_000
WINDOW_US = 10_000_000
KEYS_MAX = 1000
"""Log lines that the rate limit suppresses are counted separately for at most this many causes in
each period of ten seconds. The rest are counted together."""
OTHERS = "others"
_LEVELS = ("debug", "info", "warning", "error", "exception", "critical")

_before_import: list[Callable[[], None]] = []


def before_import(configure: Callable[[], None]) -> None:
    """Call `configure` when the first line is logged, or now if structlog is imported already."""
    if "structlog" in sys.modules:
        configure()
    else:
        _before_import[:] = [configure]


def _imported_structlog() -> Any:
    """Return structlog if the program uses it. This waits if another thread is importing it."""
    return import_module("structlog") if "structlog" in sys.modules else None


def _to_logging(level: str, event: str, /, *, exc_info: Any = None, **values: Any) -> None:
    """Log a line of `name=value` pairs with the standard library."""
    logger = logging.getLogger("quorate")
    number = logging.getLevelNamesMapping().get(level.upper(), logging.ERROR)
    if not logger.isEnabledFor(number):
        return
    if structlog := _imported_structlog():
        values = structlog.contextvars.merge_contextvars(None, level, values)
    if exc_info or level == "exception":
        error = exc_info if isinstance(exc_info, BaseException) else sys.exception()
        if error is not None:
            values["exception"] = "".join(format_exception(error)).removesuffix("\n")
    pairs = [f"{name}={value!r}" for name, value in {"event": event, **values}.items()]
    getattr(logger, level)(" ".join(pairs))


_STANDARD = SimpleNamespace({level: partial(_to_logging, level) for level in _LEVELS})


def _current() -> Any:
    """Choose between structlog and `logging`. A program may configure structlog at any time. This
    never imports it for a program that has not, because that would block its event loop."""
    while _before_import:
        _before_import.pop()()
    structlog = _imported_structlog()
    return structlog.get_logger() if structlog and structlog.is_configured() else _STANDARD


def _log_or_drop(logger: Callable[[], Any], level: str, /, *arguments: Any, **values: Any) -> None:
    try:
        getattr(logger(), level)(*arguments, **values)
    except Exception as error:
        raise_if_from_signal(error)


# A line's origin is the first frame outside structlog, both for the levels of a broker's loggers
# and for structlog's `CallsiteParameterAdder`. This copy of the function counts as inside.
_log = FunctionType(
    _log_or_drop.__code__, {"__name__": "structlog", "raise_if_from_signal": raise_if_from_signal}
)


class _Logger:
    """A logger that drops the lines which cannot be rendered or written."""

    def __getattr__(self, name: str) -> Any:
        return partial(_log, _current, name) if name in _LEVELS else getattr(_current(), name)


def get_logger() -> Any:
    """Return a logger that a module can keep in its global `log`, even before logging is
    configured."""
    return _Logger()


class WarningLimit:
    """Limits the warnings about a persistent failure to one a minute."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._quiet_until_us = 0

    def may(self) -> bool:
        """Return whether the warning may be logged now. If so, the next one is suppressed for a
        minute."""
        now_us = self._reactor.now_us()
        if now_us < self._quiet_until_us:
            return False
        self._quiet_until_us = now_us + WARNING_US
        return True


class LineLimit:
    """Limits how many log lines clients and peers can cause in ten seconds: `each_max` for one
    cause, and `all_max` in total."""

    def __init__(
        self,
        reactor: Reactor,
        each_max: int,
        all_max: int,
        tell_left_out: Callable[[Counter[str]], None],
    ) -> None:
        """`tell_left_out` is called at the end of each ten-second period in which log lines were
        suppressed, with their number for each cause."""
        self._reactor = reactor
        self._each_max = each_max
        self._all_max = all_max
        self._tell = tell_left_out
        self._window_end_us = 0
        self._written: Counter[str] = Counter()
        self._left_out: Counter[str] = Counter()

    def may(self, cause: str) -> bool:
        """Return whether another line about `cause` may be logged, and count it as logged or as
        suppressed."""
        now = self._reactor.now_us()
        if now >= self._window_end_us:
            self._window_end_us = now + WINDOW_US
            self._written.clear()
        if self._written[cause] < self._each_max and self._written.total() < self._all_max:
            self._written[cause] += 1
            return True
        if not self._left_out:
            self._reactor.call_at(self._window_end_us, self._sum_up)
        known = cause in self._left_out or len(self._left_out) < KEYS_MAX
        self._left_out[cause if known else OTHERS] += 1
        return False

    def _sum_up(self) -> None:
        left_out, self._left_out = self._left_out, Counter()
        self._tell(left_out)
