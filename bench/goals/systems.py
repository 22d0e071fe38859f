"""The systems that take turns: each is started once, and measured while all others are idle."""

import os
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from bench.cluster import becomes_idle, cpu_of
from bench.reference import MIB
from bench.rounds import CPU_PER_MIB, Figures
from bench.security.listener import Listener
from bench.store.meta import Members

IDLE_LIMIT_S, IDLE_WINDOW_S = 4.0, 0.2


class System(NamedTuple):
    """Processes that run. The floor has none."""

    directory: Path
    pids: tuple[int, ...] = ()
    address: str = ""
    """Bootstrap servers, or endpoints."""
    members: Members | None = None
    """Processes that measure themselves."""
    secure: Listener | None = None
    """The brokers' listener for TLS, if they have one."""

    def connection(self, *, tls: bool) -> dict[str, Any]:
        """Return the options with which `bench.client` connects to the brokers."""
        if not tls:
            return {"bootstrap": self.address}
        assert self.secure is not None
        return self.secure.client()

    def is_alive(self) -> bool:
        """Do all of them still run?"""
        try:
            stats = [Path(f"/proc/{pid}/stat").read_text() for pid in self.pids]
        except OSError:
            return False
        return all(stat.rpartition(")")[2].split()[0] != "Z" for stat in stats)


Start = Callable[[str, Path], AbstractContextManager[System]]
"""Starts the side with this name in a new directory. Raises Unsuitable if the machine lacks
something for it."""
Key = tuple[Start, str]


@dataclass(frozen=True, slots=True)
class Turn:
    """One round of one side."""

    system: System
    seconds: float
    others: Sequence[int] = ()
    """The processes of the other sides."""
    waits: bool = True
    """For the systems to become idle."""
    side: str = ""
    """Two sides may share a system."""
    figures: Figures = field(default_factory=dict)
    """What `timed` has seen."""

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Around the measurement itself. It begins when no dirty page is left, and every system is
        idle, which includes a JVM's compiler and collector."""
        own, asked = self.system.pids, time.monotonic()
        os.sync()
        is_idle = self.waits and becomes_idle([*own, *self.others], IDLE_LIMIT_S, IDLE_WINDOW_S)
        begin, own_s, others_s = time.monotonic(), _cpu_s(own), _cpu_s(self.others)
        yield
        self.figures.update(
            began_idle=is_idle,
            waited_s=begin - asked,
            cpu_s=_cpu_s(own) - own_s,
            others_cores=(_cpu_s(self.others) - others_s) / (time.monotonic() - begin),
        )

    def cpu_per_mib(self, value_bytes: float) -> Figures:
        """Return the system's CPU time for a MiB of values, once `timed` has ended.

        That time begins before the client starts, so `value_bytes` includes the client's warm-up.
        """
        return {CPU_PER_MIB: 1e6 * self.figures["cpu_s"] / (value_bytes / MIB)}


def _cpu_s(pids: Sequence[int]) -> float:
    return sum(map(cpu_of, pids))


class Systems:
    """Those that run now."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._running: dict[Key, tuple[System, ExitStack]] = {}
        self._failures: dict[Key, BaseException] = {}

    def __contains__(self, key: Key) -> bool:
        return key in self._running

    def start(self, key: Key) -> None:
        """In a directory that goes when it stops. A start that has failed is not tried again."""
        if key in self._failures:
            raise self._failures[key].with_traceback(None)
        start, side = key
        with ExitStack() as stack:
            own = stack.enter_context(tempfile.TemporaryDirectory(dir=self.directory))
            try:
                system = stack.enter_context(start(side, Path(own)))
            except (Exception, SystemExit) as error:
                self._failures[key] = error
                raise
            self._running[key] = system, stack.pop_all()

    def turn(self, key: Key | None, seconds: float, waits: bool, side: str) -> Turn:
        """For one that runs, or for the floor."""
        system = System(self.directory) if key is None else self._running[key][0]
        others = [each for each, _ in self._running.values() if each is not system]
        pids = [pid for each in others if each.is_alive() for pid in each.pids]
        return Turn(system, seconds, pids, waits, side)

    def stop(self, key: Key | None) -> None:
        """If it runs."""
        if key in self._running:
            self._running.pop(key)[1].close()

    def keep_only(self, wanted: Collection[Key]) -> None:
        """Stop all others, and those that have lost a process."""
        with ExitStack() as stack:
            for key, (system, _) in self._running.items():
                if key not in wanted or not system.is_alive():
                    stack.callback(self.stop, key)
