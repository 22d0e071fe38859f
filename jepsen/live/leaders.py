"""Asks an adapter for its leaders, without depending on an answer."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from threading import Semaphore
from typing import Any, Final

from jepsen.clients.client import Unknown
from jepsen.live.adapter_calls import failure
from jepsen.plugins import deadlines
from jepsen.systems.system import System

ASK_S: Final = 20.0
ASK_DURING_FAULT_S: Final = 5.0
ASK_AGAIN_S: Final = 1.0
"""The limit after a call was abandoned, until one returns."""
ABANDONED_MAX: Final = 100


class GuardedSystem:
    """Stands in for an adapter, so that a question about leaders or replicas cannot hang or fail.

    The adapter has to ask its nodes, and need not expect that they are paused or down.
    """

    def __init__(self, system: System, limit_s: float) -> None:
        self.last_failure = ""
        self._system = system
        self._limit_s = limit_s
        self._hangs = False
        self._threads = Semaphore(ABANDONED_MAX)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._system, name)
        is_question = name in ("current_leaders", "current_replicas")
        return partial(self._ask, f"{name}()", found) if is_question else found

    def leader(self) -> Any:
        with suppress(Unknown):
            return self._ask("leader()", lambda: self._system.leader())  # noqa: PLW0108
        return None

    def _ask(self, what: str, question: Callable[[], Any]) -> Any:
        def ask() -> Any:
            try:
                return question()
            finally:
                self._hangs = False
                self._threads.release()

        if self._threads.acquire(blocking=False):
            try:
                return deadlines.in_thread(what, ASK_AGAIN_S if self._hangs else self._limit_s, ask)
            except (Exception, SystemExit) as error:
                self._hangs = isinstance(error, deadlines.Overdue)
                self.last_failure = failure(what, error)
        raise Unknown(self.last_failure)


class WithKnownLeader:
    """Stands in for an adapter while a fault begins, and names a leader without asking."""

    def __init__(self, system: System, leader: int | None) -> None:
        self._system = system
        self._leader = leader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._system, name)

    def leader(self) -> int | None:
        return self._leader
