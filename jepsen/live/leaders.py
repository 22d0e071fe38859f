"""Notices whether a leader changes during a run. If none does, no failover was tested."""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import suppress
from threading import Lock
from typing import Final

import trio

from jepsen.faults.targets import leaders
from jepsen.systems.system import System

LOOK_S: Final = 1.0


class LeaderChangeWatch:
    """Asks a system for its leaders, until one of them has changed."""

    def __init__(self, system: System) -> None:
        self.has_changed = False
        self._system = system
        self._first: dict[Hashable, int] = {}
        self._asking = Lock()

    @property
    def knows_any(self) -> bool:
        """Whether the system has ever named a leader."""
        return bool(self._first)

    async def look(self) -> None:
        """Ask the system for its leaders once. Call this while no fault is in force."""
        if not self.has_changed:
            await trio.to_thread.run_sync(self._look)

    async def keep_looking(self) -> None:
        """Keep asking the system for its leaders while a fault lasts. Asking only afterwards could
        miss a change, since the former leader may lead again by then.

        A call that waits for a paused node is abandoned, so that it does not prolong the fault.
        """
        while not self.has_changed:
            await trio.sleep(LOOK_S)
            await trio.to_thread.run_sync(self._look, abandon_on_cancel=True)

    def _look(self) -> None:
        if not self._asking.acquire(blocking=False):
            return
        with suppress(Exception):  # An adapter need not expect nodes that are down.
            for key, leader in leaders(self._system).items():
                if leader is not None and self._first.setdefault(key, leader) != leader:
                    self.has_changed = True
        self._asking.release()
