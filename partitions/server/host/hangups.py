"""Detects clients that close their connection while it is not read.

The end of a stream is normally detected by reading. While a request is delayed, nothing is read, so
it is watched instead: otherwise a group would wait for a consumer that was killed while joining.
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from raftlog import system

CHECK_S = 0.25
"""The interval on systems that report no closed connections."""


class Hangups:
    """The connections of one listener."""

    def __init__(self) -> None:
        self._watch = system.CloseWatch()
        self._watched: dict[int, Callable[[], None]] = {}

    def watch(self, descriptor: int, on_closed: Callable[[], None]) -> None:
        """Run `on_closed` once if the client closes the connection or it breaks."""
        if descriptor not in self._watched:
            self._watch.add(descriptor)
        self._watched[descriptor] = on_closed

    def forget(self, descriptor: int) -> None:
        """Stop watching; no effect if it is not watched."""
        if self._watched.pop(descriptor, None) is not None:
            self._watch.remove(descriptor)

    async def run(self) -> None:
        """Serve until cancelled."""
        while True:
            if self._watch.descriptor is None:
                await trio.sleep(CHECK_S)
            else:
                await trio.lowlevel.wait_readable(self._watch.descriptor)
            for descriptor in self._watch.closed():
                on_closed = self._watched.get(descriptor)
                self.forget(descriptor)
                if on_closed is not None:
                    on_closed()

    def close(self) -> None:
        """Release its descriptor, after `run`."""
        self._watch.close()
