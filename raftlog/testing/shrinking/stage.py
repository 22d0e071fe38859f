"""Provides the processes and the network for replaying a recorded simulation. Clocks advance, jobs
finish and frames arrive only when a recorded event says so."""

from collections.abc import Callable
from heapq import heappop, heappush
from random import Random
from typing import Any

from raftlog.testing.network import VirtualNetwork
from raftlog.testing.reactor import VirtualReactor, VirtualTimer
from raftlog.testing.shrinking.formatting import kind_of, of_frame
from raftlog.testing.shrinking.schedule import ScheduleEvent
from raftlog.testing.simulation.environment import Packet
from raftlog.testing.simulation.process import SimProcess

Job = tuple[Callable[[], object], Callable[[BaseException | None], None]]


class FixedDraws(Random):
    """A stand-in for Random while a recorded simulation is replayed. It returns the numbers that
    were recorded with the current input, and then the lowest possible ones."""

    def __init__(self, timeouts: tuple[int, ...]) -> None:
        super().__init__(0)
        self.timeouts = list(timeouts)

    def randrange(self, *limits: Any) -> int:
        start, stop = limits
        drawn = self.timeouts.pop(0) if self.timeouts else start
        return int(min(max(drawn, start), stop - 1))


class SteppedReactor(VirtualReactor):
    """The event loop for replaying a recorded simulation. Its own time is not used, because the
    recorded events set each process's clock."""

    __slots__ = ("clock_us", "draws")

    clock_us: int
    draws: tuple[int, ...]
    """The next simulated process to start gets `clock_us` as its clock's time, and `draws` as its
    first random numbers."""


class SteppedProcess(SimProcess):
    """A simulated process for replaying recorded inputs. Its clock advances, its timers fire and
    its disk jobs finish only when an input says so."""

    __slots__ = ("_sequence", "_timers", "clock_us", "draws", "jobs")

    def __init__(self, reactor: SteppedReactor, name: str, *rest: Any) -> None:
        self.draws = FixedDraws(reactor.draws)
        super().__init__(reactor, name, self.draws, 0, 0, no_latency)
        self.clock_us = reactor.clock_us
        self.jobs: tuple[list[Job], list[Job]] = ([], [])
        """The unfinished jobs of the thread that syncs the write-ahead log, and of the background
        thread."""
        self._timers: list[tuple[int, int, VirtualTimer]] = []
        self._sequence = 0

    def now_us(self) -> int:
        return self.clock_us

    def call_at(self, when_us: int, callback: Callable[[], None]) -> VirtualTimer:
        timer = VirtualTimer(callback)
        self._sequence += 1
        heappush(self._timers, (when_us, self._sequence, timer))
        return timer

    def next_timer(self) -> tuple[int, Callable[[], None]] | None:
        """Return the next timer's deadline and callback, or None. The timer stays pending until
        `run_timer`."""
        while self._timers and self._timers[0][2].cancelled:
            heappop(self._timers)
        return (self._timers[0][0], self._timers[0][2]) if self._timers else None

    def run_timer(self) -> None:
        """Run and remove the next timer."""
        self.enter(heappop(self._timers)[2])

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._soon.append(callback)

    @property
    def has_pass(self) -> bool:
        """Return whether callbacks are waiting to run at the end of the event loop's current
        iteration."""
        return bool(self._soon)

    def offload(
        self,
        job: Callable[[], object],
        done: Callable[[BaseException | None], None],
        *,
        background: bool = False,
    ) -> None:
        self.jobs[background].append((job, done))


class RecordingNetwork(VirtualNetwork[Packet]):
    """A simulated network that stores every message sent, by sender and receiver, so that a
    recorded input can deliver it at any later time."""

    def __init__(self, reactor: VirtualReactor) -> None:
        super().__init__(reactor, Random(0))
        self.kinds: dict[tuple[int, int, str], list[str]] = {}
        self.said: dict[tuple[int, int], dict[str, memoryview]] = {}

    def send(self, sender: int, target: int, item: Packet) -> None:
        text = of_frame(item[1])
        self.said.setdefault((sender, target), {})[text] = item[1]
        self.kinds.setdefault((sender, target, kind_of(text)), []).append(text)

    def find(self, event: ScheduleEvent) -> tuple[str, int, memoryview] | None:
        """Find the message that the recorded input `event` delivers, among those that the nodes
        have sent since replaying began.

        Return its text, its age (how many messages of its kind were sent after it) and its bytes,
        or None if there is no such message.
        """
        said = self.said.get((event.peer, event.node), {})
        kind = self.kinds.get((event.peer, event.node, kind_of(event.message)), [])
        text, age = event.message, event.age
        if text in said:
            age = next(age for age, other in enumerate(reversed(kind)) if other == text)
        elif age < len(kind):
            text = kind[-1 - age]
        else:
            return None
        return text, age, said[text]


def no_latency(random: Random, background: bool) -> int:
    """Return a disk latency of 0, because recorded inputs, and not time, decide when disk jobs
    complete while a simulation is replayed."""
    return 0
