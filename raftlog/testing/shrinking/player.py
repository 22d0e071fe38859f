"""Replays a schedule (the recorded inputs of a simulation), or any part of one, and checks the same
invariants as the simulation.

Events take no time, and nothing happens without an event. An event that is impossible at its place
(a sync when nothing is being synced, a frame that was not sent) is skipped, and frames may be lost,
repeated and reordered freely. So any part of a schedule is a possible execution.

A `deliver` event names its frame by the frame's text. If none with that text was sent, it delivers
the one `age` frames of its kind back, so that a schedule still works if removed events change terms
and indexes.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial

from raftlog.errors import ChangeRefused, Misconfigured, NotLeader
from raftlog.ready import Ready
from raftlog.testing.invariants.history import Violation, verdict
from raftlog.testing.reactor import complete
from raftlog.testing.shrinking.formatting import of_ready
from raftlog.testing.shrinking.schedule import EventSchedule, ScheduleEvent
from raftlog.testing.shrinking.stage import (
    RecordingNetwork,
    SteppedProcess,
    SteppedReactor,
    no_latency,
)
from raftlog.testing.simulation.node import RaftWorld, SimNode
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.replica import Answer, SimReplica
from raftlog.testing.simulation.trace import Trace
from raftlog.testing.simulation.workload import SimOperation, command


class _Node(SimNode):
    """A simulated node for replays. The recorded crash event decides which unsynced data it loses,
    instead of a random draw."""

    process: SteppedProcess
    chosen_fate = 0

    def fate(self) -> int:
        return self.chosen_fate


class _Replica(SimReplica):
    """A simulated replica that prints each Ready (the Raft core's output) as readable lines while
    recorded inputs are replayed."""

    reported_commit = 0

    def decided(self, ready: Ready) -> None:
        world = self.home.cluster
        assert isinstance(world, Player)
        if world.tell:
            which = "" if self.home.id == 1 else f"/{self.home.id}"
            for line in of_ready(ready, self.reported_commit):
                world.lines.append(f"n{self.id.node}{which} {line}")
            self.reported_commit = ready.commit
        super().decided(ready)


@dataclass(slots=True)
class Played:
    """The result of replaying a simulation's recorded inputs: the invariant that broke, if any, and
    the inputs that had an effect."""

    invariant: str = ""
    """The invariant that broke, or the type of the exception; empty if all invariants held."""
    detail: str = ""
    events: list[ScheduleEvent] = field(default_factory=list)
    """The replayed inputs that had an effect. Each one that delivered a message is updated to name
    the message that it really delivered."""
    traces: list[list[str]] = field(default_factory=list)
    """The lines that describe each event's effects; only with `tell=True`."""


class Player(RaftWorld):
    """Replays a simulation's recorded inputs on a new simulated cluster, in which time stands still
    between inputs."""

    process_type = SteppedProcess
    node_type = _Node
    replica_type = _Replica

    def __init__(self, options: SimOptions, *, tell: bool = False) -> None:
        self.tell = tell
        self.lines: list[str] = []
        self._stage = SteppedReactor(0)
        self._said = RecordingNetwork(self._stage)
        super().__init__(options, self._stage, self._said, Trace(whole=False))
        self._trips: dict[int, ScheduleEvent] = {}
        self._current: list[ScheduleEvent] = []
        """The input that is being replayed, preceded by the planned crash (a `trip` event) that
        interrupted it, if any."""
        self._found: list[Exception] = []

    def found(self, error: Exception) -> None:
        """Remember `error`, to fail with it once the recorded input that is being replayed has been
        handled."""
        self._found.append(error)

    def crashed(self, node: SimNode) -> None:
        """Note that a node went down, because it reached a planned crash (`trip`) or its engine
        failed."""
        trip = self._trips.pop(node.id.node, None)
        if trip is not None:
            self._current.insert(0, trip)
        self._say(f"n{node.id.node} is down")

    def play(self, events: Iterable[ScheduleEvent]) -> Played:
        """Replay the events until one breaks an invariant or there are no more."""
        played = Played()
        try:
            for event in events:
                self.lines = []
                done = self._step(event)
                if self._found:
                    raise self._found[0]
                if done:
                    self._note(played)
            self._current = []
            self._judge()
        except Exception as error:  # any exception of the code under test is a finding
            self._note(played)
            played.invariant = verdict(error)
            played.detail = str(error) if isinstance(error, Violation) else repr(error)
        return played

    def _note(self, played: Played) -> None:
        """Add the input that was just replayed to `played`, with the lines that describe its
        effects. A planned crash (`trip`) that interrupted it is added before it, without lines."""
        for event in self._current:
            played.events.append(event)
            played.traces.append([])
        if self._current:
            played.traces[-1] = self.lines

    def _judge(self) -> None:
        for group in self.groups.values():
            longest = max(group.replicas.values(), key=lambda r: r.next_offset, default=None)
            if longest is not None:
                group.client_history.judge(longest.machine.operations, whole=False)

    def _say(self, line: str) -> None:
        if self.tell:
            self.lines.append(line)

    # --------------------------------------------------------------------------------- events

    def _step(self, event: ScheduleEvent) -> bool:
        """Apply one recorded input to its simulated node, and return False if it had no effect."""
        node = self.nodes.get(event.node)
        if not isinstance(node, _Node) or node.lost or node.alive == (event.word == "start"):
            return False
        self._current = [event]
        if event.word == "trip":
            self._trips[event.node] = event
            return False
        if event.word == "start":
            return self._start(node, event)
        process = node.process
        before = process.clock_us
        process.clock_us = max(before, event.at_us)
        process.draws.timeouts = list(event.draws)
        self._set_trip(node)
        done: bool = getattr(self, f"_{event.word}")(node, event)
        process.draws.timeouts.clear()
        if not done:
            process.clock_us = before
        elif process.alive:
            self._trips.pop(event.node, None)
            self._set_trip(node)
        return done

    def _set_trip(self, node: _Node) -> None:
        trip = self._trips.get(node.id.node)
        node.crash_in, node.chosen_fate, node.disk.cut_at_call = 0, 0, None
        if trip is not None:
            node.crash_in, node.chosen_fate = trip.step, trip.fate
            if trip.call:
                node.disk.cut_at_call = node.disk.calls + trip.call

    def _start(self, node: _Node, event: ScheduleEvent) -> bool:
        self._stage.clock_us, self._stage.draws = event.at_us, event.draws
        trip = self._trips.get(event.node)
        self._set_trip(node)
        node.start(no_latency, 0)
        if node.alive:
            if trip is not None:
                del self._trips[event.node]
                self._set_trip(node)
            found = [replica.directory.durable for replica in node.replicas.values()]
            logs = [
                f"log {[entry.term for entry in image.entries]}, term {image.hard_state.term}"
                for image in found
            ]
            self.lines.insert(0, f"n{event.node} is up, {'; '.join(logs)}")
        return True

    def _crash(self, node: _Node, event: ScheduleEvent) -> bool:
        node.chosen_fate = event.fate
        node.stop()
        self._say(f"n{event.node} is down")
        return True

    def _connect(self, node: _Node, event: ScheduleEvent) -> bool:
        other = self.by_node.get(event.peer)
        if other is None or other == node.id:
            return False
        if node.engine.reachability.is_up(other):
            node.disconnected(event.peer)
        node.connected(event.peer)
        return True

    def _disconnect(self, node: _Node, event: ScheduleEvent) -> bool:
        other = self.by_node.get(event.peer)
        if other is None or other == node.id or not node.engine.reachability.is_up(other):
            return False
        node.disconnected(event.peer)
        return True

    def _deliver(self, node: _Node, event: ScheduleEvent) -> bool:
        found = self._said.find(event)
        if found is None:
            return False
        text, age, frame = found
        self._current = [event._replace(message=text, age=age)]
        self._say(f"  n{event.peer}->n{event.node} {text}")
        node.process.enter(partial(node.receive, event.peer, frame))
        return True

    def _tick(self, node: _Node, event: ScheduleEvent) -> bool:
        process = node.process
        timer = process.next_timer()
        if timer is None:
            return False
        if timer[0] > process.clock_us:
            if self.options.timing.lease_reads:
                return False  # leases rely on clocks that run alike, so none may run ahead
            process.clock_us = timer[0]
        process.run_timer()
        return True

    def _pass(self, node: _Node, event: ScheduleEvent) -> bool:
        if not node.process.has_pass:
            return False
        node.process.enter(node.process.finish_pass)
        return True

    def _sync(self, node: _Node, event: ScheduleEvent) -> bool:
        return self._return(node, background=False)

    def _background(self, node: _Node, event: ScheduleEvent) -> bool:
        return self._return(node, background=True)

    def _return(self, node: _Node, *, background: bool) -> bool:
        jobs = node.process.jobs[background]
        if not jobs:
            return False
        node.process.enter(partial(complete, *jobs.pop(0)))
        return True

    def _write(self, node: _Node, event: ScheduleEvent) -> bool:
        def write(replica: SimReplica, operation: SimOperation, answer: Answer) -> bool:
            payload = command(operation, self.options.payload_bytes)
            return replica.write(payload, event.span, answer)

        return self._ask(node, event, write)

    def _read(self, node: _Node, event: ScheduleEvent) -> bool:
        return self._ask(node, event, lambda replica, operation, answer: replica.ask(answer))

    def _ask(
        self,
        node: _Node,
        event: ScheduleEvent,
        ask: Callable[[SimReplica, SimOperation, Answer], bool],
    ) -> bool:
        replica, number = self._replica(node, event), event.number
        if replica is None or number in replica.home.client_history.operations:
            return False
        client_history = replica.home.client_history
        operation = SimOperation(number, event.span, client_history.longest)
        client_history.operations[number] = operation

        def answer(outcome: str, base: int) -> None:
            what = "is written at" if event.span else "sees a list of length"
            self._say(f"op{number} {what} {base}" if outcome == "ok" else f"op{number}: {outcome}")
            client_history.finish(operation, outcome, base)

        accepted: list[bool] = []
        node.process.enter(lambda: accepted.append(ask(replica, operation, answer)))
        if accepted == [False]:
            del client_history.operations[number]
        return accepted != [False]

    def _transfer(self, node: _Node, event: ScheduleEvent) -> bool:
        replica, target = self._replica(node, event), self.by_node.get(event.peer)
        if replica is None or target is None or not replica.leads:
            return False
        if target not in replica.node.configuration.voters:
            return False
        node.process.enter(partial(replica.transfer, target))
        return True

    def _campaign(self, node: _Node, event: ScheduleEvent) -> bool:
        replica = self._replica(node, event)
        if replica is None or replica.leads:
            return False
        node.process.enter(replica.campaign)
        return True

    def _change(self, node: _Node, event: ScheduleEvent) -> bool:
        replica = self._replica(node, event)
        if replica is None:
            return False
        voters, learners = (
            tuple(self.by_node[node] for node in nodes if node in self.by_node)
            for nodes in (event.voters, event.learners)
        )
        refused: list[Exception] = []

        def change() -> None:
            try:
                replica.change(voters, learners)
            except (NotLeader, ChangeRefused, Misconfigured) as error:
                refused.append(error)

        node.process.enter(change)
        return not refused

    @staticmethod
    def _replica(node: _Node, event: ScheduleEvent) -> SimReplica | None:
        replica = node.replicas.get(event.group)
        return replica if replica is not None and replica.alive else None


def play(schedule: EventSchedule, *, tell: bool = False) -> Played:
    """Replay a simulation's recorded inputs on a new cluster. With `tell`, the result includes
    lines that describe each input's effects."""
    return Player(schedule.options, tell=tell).play(schedule.events)
