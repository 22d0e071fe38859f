"""Logging: by structlog if the program has configured it, else by `logging`.

structlog's own default would print to standard output, which belongs to the program.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from typing import Any

import structlog

from raftlog.seams import Reactor

WARNING_US = 60_000_000
WINDOW_US = 10_000_000
KEYS_MAX = 1000
"""Causes counted individually per window; further ones are counted as one."""
OTHERS = "others"

_STANDARD = structlog.wrap_logger(
    logging.getLogger("quorate"),
    processors=[
        structlog.stdlib.filter_by_level,
        structlog.contextvars.merge_contextvars,
        structlog.processors.format_exc_info,
        structlog.processors.KeyValueRenderer(key_order=["event"]),
    ],
    wrapper_class=structlog.stdlib.BoundLogger,
)


class _Logger:
    """Chooses for each line, because a program may configure structlog after importing this."""

    def __getattr__(self, name: str) -> Any:
        return getattr(structlog.get_logger() if structlog.is_configured() else _STANDARD, name)


def get_logger() -> Any:
    """The logger for a module's `log` variable."""
    return _Logger()


class WarningLimit:
    """Lets a failure that goes on be logged once a minute."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._quiet_until_us = 0

    def may(self) -> bool:
        """May the warning be written now? If so, it counts as written."""
        now_us = self._reactor.now_us()
        if now_us < self._quiet_until_us:
            return False
        self._quiet_until_us = now_us + WARNING_US
        return True


class LineLimit:
    """Limits the lines that clients and peers cause per window: some for each, and for all."""

    def __init__(
        self,
        reactor: Reactor,
        each_max: int,
        all_max: int,
        tell_left_out: Callable[[Counter[str]], None],
    ) -> None:
        """`tell_left_out` runs at the end of a window in which lines were left out."""
        self._reactor = reactor
        self._each_max = each_max
        self._all_max = all_max
        self._tell = tell_left_out
        self._window_end_us = 0
        self._written: Counter[str] = Counter()
        self._left_out: Counter[str] = Counter()

    def may(self, cause: str) -> bool:
        """May another line about `cause` be written? It counts as written, or as left out."""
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
