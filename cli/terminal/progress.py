"""Messages about waits, progress and unreachable brokers."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, TypeVar

from cli.terminal.output import note
from raftlog.addresses import Address

if TYPE_CHECKING:
    from concurrent.futures import Future

SILENT_S = 2.0
"""Longest wait without a message to the user."""
PROGRESS_S = 5.0
LOOK_S = 1.0
CONNECT_S = 0.5
CHECK_S = 0.1

Value = TypeVar("Value")
is_silent = False
"""Set by a process that serves others: nobody at its terminal waits."""


@contextmanager
def waiting(text: str, after_s: float = SILENT_S) -> Iterator[threading.Timer]:
    """Print `text` on stderr if the block takes longer than `after_s`."""
    timer = threading.Timer(after_s, note, (f"quorate: {text}",))
    timer.daemon = True
    if not is_silent:
        timer.start()
    try:
        yield timer
    finally:
        timer.cancel()


def run_in_background(call: Callable[[], Value], check: Callable[[], object]) -> Value:
    """Run `call` on a separate thread, so that Ctrl-C does not wait for its end; returns its
    result.

    `check` is called repeatedly, and ends the wait by raising. `call` continues in the background
    then, so nothing that it uses may be closed before the process ends.
    """
    from concurrent.futures import wait

    future = started(call)
    while not wait([future], CHECK_S).done:
        check()
    return future.result()


def started(call: Callable[[], Value]) -> Future[Value]:
    """Run `call` on a thread for which the end of the process does not wait."""
    from concurrent.futures import Future

    future: Future[Value] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:  # re-raised in the caller
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def accepts(address: Address, timeout_s: float = CONNECT_S) -> bool:
    """Whether the address accepts connections."""
    from partitions.client.dialing import dial

    try:
        dial(address, timeout_s).close()
    except OSError:
        return False
    return True


class Progress:
    """Reports the progress of long operations on stderr, every few seconds."""

    def __init__(self, noun: str, every_s: float = PROGRESS_S) -> None:
        self._noun = noun
        self._every_s = every_s
        self._began = self._said = time.monotonic()
        self._last = 0

    def look(self, count: int, more: str = "") -> None:
        """Call it often; it prints nothing while the count does not change."""
        now = time.monotonic()
        if now - self._said < self._every_s or count == self._last:
            return
        self._said, self._last = now, count
        rate = count / max(now - self._began, 1e-9)
        note(f"quorate: {count} {self._noun} so far, {rate:,.0f}/s{more}")


class Reachability:
    """Reports when no broker is reachable, and when one is reachable again."""

    def __init__(
        self, addresses: Iterable[Address], listens: Callable[[Address], bool] = accepts
    ) -> None:
        self._addresses = list(addresses)
        self._listens = listens
        self._suspected = self._said = False
        self._looked_s = 0.0

    def also(self, addresses: Iterable[Address]) -> None:
        """Add addresses of brokers."""
        self._addresses += [each for each in addresses if each not in self._addresses]

    def suspect(self) -> None:
        """The client reports that it is connected to no broker."""
        self._suspected = True

    def look(self) -> None:
        """Call it often: after `suspect` it tries the addresses, once a second."""
        if not self._suspected or time.monotonic() - self._looked_s < LOOK_S:
            return
        self._suspected = not any(map(self._listens, self._addresses))
        if self._suspected and not self._said:
            where = ", ".join(map(str, self._addresses))
            note(f"quorate: no broker is reachable ({where}); waiting for one. stop with Ctrl-C")
        elif self._said and not self._suspected:
            note("quorate: a broker is reachable again")
        self._said = self._suspected
        self._looked_s = time.monotonic()
