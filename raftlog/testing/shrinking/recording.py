"""A cluster that records every input to its nodes, so that parts of a run can be replayed.

An input is recorded before the node handles it, so the one that causes a failure is the last.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from raftlog.testing.reactor import VirtualTimer
from raftlog.testing.shrinking.formatting import of_frame
from raftlog.testing.shrinking.schedule import ScheduleEvent
from raftlog.testing.simulation.cluster import RaftSimulation
from raftlog.testing.simulation.machine import OPERATION
from raftlog.testing.simulation.node import SimNode
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.process import SimProcess
from raftlog.testing.simulation.replica import Answer, SimReplica
from raftlog.types import ReplicaId

_FIRST_READ = 1_000_000
"""Simulated clients number their writes, but not their reads. Recorded reads are numbered from this
value on, to keep them apart from writes."""


class _RecordingRandom(Random):
    """Returns the same numbers as another Random, and records those of election time-outs."""

    def __init__(self, other: Random) -> None:
        super().__init__()
        self.setstate(other.getstate())
        self.timeouts: list[int] = []

    def randrange(self, *limits: Any) -> int:
        drawn = super().randrange(*limits)
        self.timeouts.append(drawn)
        return drawn


class RecordedProcess(SimProcess):
    """A simulated process that records when its timers fire, its disk jobs finish and its event
    loop flushes, so that they can be replayed."""

    __slots__ = ("_since_us", "note")

    note: Callable[[str], None]

    def __init__(self, reactor: Any, name: str, random: Random, offset_us: int, *rest: Any) -> None:
        super().__init__(reactor, name, _RecordingRandom(random), offset_us, *rest)
        self._since_us = offset_us

    @property
    def clock_us(self) -> int:
        """Return the time since the start of the simulation, by this process's clock."""
        return self.now_us() - self._since_us

    def take_draws(self) -> tuple[int, ...]:
        """Return the random numbers that this process has drawn for Raft election timeouts since
        the last call."""
        assert isinstance(self.random, _RecordingRandom)
        drawn = tuple(self.random.timeouts)
        self.random.timeouts.clear()
        return drawn

    def call_at(self, when_us: int, callback: Callable[[], None]) -> VirtualTimer:
        """Like `VirtualProcess.call_at`, and records when the timer fires."""
        return super().call_at(when_us, partial(self._noted, "tick", callback))

    def offload(
        self,
        job: Callable[[], object],
        done: Callable[[BaseException | None], None],
        *,
        background: bool = False,
    ) -> None:
        word = "background" if background else "sync"
        super().offload(partial(self._noted, word, job), done, background=background)

    def _noted(self, word: str, then: Callable[[], object]) -> None:
        self.note(word)
        then()

    def finish_pass(self) -> None:
        """Run the deferred callbacks at the end of an iteration of the event loop. If the loop
        batches events, record that moment so that it can be replayed."""
        if self.pass_us:
            self.note("pass")
        super().finish_pass()


class RecordedNode(SimNode):
    """A simulated node that adds each input it gets to the simulation's list of recorded inputs, so
    that they can be replayed."""

    cluster: RecordedCluster
    process: RecordedProcess
    _last = 0
    """The position of the node's latest input among all recorded inputs."""
    _step = _call = 0
    """When the node's latest input was recorded, a planned crash was this many engine steps or disk
    calls away. 0 means that none was planned."""

    def note(self, word: str, **fields: Any) -> None:
        """Record an input to this node, before the node handles it."""
        self.take_draws()
        record, disk = self.cluster.record, self.disk
        self._last, self._step = len(record), self.crash_in
        self._call = 0 if disk.cut_at_call is None else disk.cut_at_call - disk.calls
        at_us = self.process.clock_us if word != "start" else 0
        record.append(ScheduleEvent(word, self.id.node, at_us, **fields))

    def take_draws(self) -> None:
        """Attach the election timeouts that were drawn during the node's latest event to that
        event."""
        drawn = self.process.take_draws() if self.incarnation >= 0 else ()
        if drawn:
            record = self.cluster.record
            record[self._last] = record[self._last]._replace(draws=drawn)

    def _open(self) -> None:
        self.process.note = self.note
        record, position = self.cluster.record, self._last
        record[position] = record[position]._replace(at_us=self.process.clock_us)
        super()._open()

    def start(self, *settings: Any) -> None:
        self.note("start")
        super().start(*settings)

    def fate(self) -> int:
        """Draw the seed that decides which unsynced data a crash loses, and record the crash for
        replay.

        A crash in the middle of an input is recorded before that input, as a `trip` event that says
        at which step it strikes.
        """
        fate = super().fate()
        inside = self._step and not self.crash_in, self._call and self._cut_now()
        if any(inside):
            step, call = (self._step if inside[0] else 0), (self._call if inside[1] else 0)
            at_us = self.cluster.record[self._last].at_us
            trip = ScheduleEvent("trip", self.id.node, at_us, step=step, call=call, fate=fate)
            self.cluster.trips.append((self._last, trip))
        else:
            self.note("crash", fate=fate)
        return fate

    def _cut_now(self) -> bool:
        return self.disk.calls == self.disk.cut_at_call

    def connected(self, node: int) -> None:
        self.note("connect", peer=node)
        super().connected(node)

    def disconnected(self, node: int) -> None:
        peer = self.cluster.by_node[node]

        def lost() -> None:
            self.note("disconnect", peer=node)
            self.engine.peer_disconnected(peer)

        self.process.enter(lost)

    def receive(self, sender: int, frame: memoryview) -> None:
        self.note("deliver", peer=sender, message=of_frame(frame))
        super().receive(sender, frame)


class RecordedReplica(SimReplica):
    """A replica that records the requests of clients and operators."""

    host: RecordedNode

    def write(self, payload: bytes, span: int, answer: Answer) -> bool:
        self._note("write", number=OPERATION.unpack_from(payload)[0], span=span)
        return super().write(payload, span, answer)

    def ask(self, answer: Answer) -> bool:
        self.host.cluster.reads += 1
        self._note("read", number=_FIRST_READ + self.host.cluster.reads)
        return super().ask(answer)

    def transfer(self, target: ReplicaId) -> None:
        self._note("transfer", peer=target.node)
        super().transfer(target)

    def change(self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...]) -> None:
        nodes = (tuple(member.node for member in members) for members in (voters, learners))
        self._note("change", **dict(zip(("voters", "learners"), nodes, strict=True)))
        super().change(voters, learners)

    def campaign(self) -> None:
        self._note("campaign")
        super().campaign()

    def _note(self, word: str, **fields: Any) -> None:
        self.host.note(word, group=self.home.id, **fields)


class RecordedCluster(RaftSimulation):
    """Runs exactly like an ordinary simulation with the same options, and records every input to
    its nodes so that they can be replayed."""

    process_type = RecordedProcess
    node_type = RecordedNode
    replica_type = RecordedReplica

    def __init__(self, options: SimOptions) -> None:
        self.record: list[ScheduleEvent] = []
        self.trips: list[tuple[int, ScheduleEvent]] = []
        self.reads = 0
        super().__init__(options)

    def events(self) -> tuple[ScheduleEvent, ...]:
        """All recorded events, in order."""
        for node in self.nodes.values():
            assert isinstance(node, RecordedNode)
            node.take_draws()
        events = self.record[:]
        for position, trip in reversed(self.trips):
            events.insert(position, trip)
        return tuple(events)
