"""Runs the clients of a workload during faults; after the final heal, they read all data."""

import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Final

import trio

from jepsen.clients.client import AsyncClient, Unsuitable
from jepsen.disks.disks import Disks
from jepsen.faults import evidence, inconclusive, is_between_nodes, replays
from jepsen.faults.network import OF_CLIENTS
from jepsen.faults.schedule import (
    ALL_CUT_OFF,
    ALL_DOWN,
    FAILOVERS,
    LASTS_S,
    LEADER_CUT_OFF,
    FaultSet,
    aimed_faults,
    at_each_node,
    at_pace,
    each_alone,
    failover_test,
    fault_sets,
    fitting,
    in_turn,
    needs_leader,
    random_faults_s,
    sequences,
)
from jepsen.faults.targets import leaders
from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.histories.injections import RecordedSchedule, healed_together
from jepsen.histories.operation import FAIL, HEAL, INFO, INVOKE, NEMESIS, OK, Op
from jepsen.live.adapter_calls import AdapterCalls
from jepsen.live.failovers import LeaderChangeWatch
from jepsen.live.nemesis import NOTICE_S, LiveNemesis
from jepsen.live.not_tried import (
    HURRIED,
    IN_TURN,
    NO_LEADER,
    NO_SEQUENCE,
    NO_TIME,
    NO_WRITE_IN_SEQUENCE,
    NotTried,
)
from jepsen.live.periodic_check import check_periodically
from jepsen.live.roles import roles_of, spare_writer_interval_s
from jepsen.live.threaded_client import ThreadedClient
from jepsen.live.user_errors import failover_of, is_built_in, leader_of
from jepsen.plugins import deadlines
from jepsen.systems.kafka_compatible import KafkaCompatible
from jepsen.systems.processes import Processes
from jepsen.systems.quorate_nodes import QuorateNodes
from jepsen.systems.system import System
from jepsen.workloads.results import results_of
from jepsen.workloads.total_queue import TotalQueue
from jepsen.workloads.workers import READER_SHARE, ClientWorker, RunContext
from jepsen.workloads.workload import FollowsFaults, Invocation, Workload

log = logging.getLogger(__name__)

BACK_S: Final = 8.0
"""The maximum time to wait for a system to accept writes before the next fault."""
NOTICED_NS: Final = 250_000_000
"""A write that takes this many nanoseconds counts as disturbed. For a fault whose effect cannot be
checked directly, such a write is taken as proof that it had one."""
CLIENT_GRACE_S: Final = 2.0
"""See `RunContext.client_grace_s`."""
BURST_RATE: Final = 5
BURST_NS: Final = 200_000_000
"""Around the start of a fault, clients work at `BURST_RATE` times their rate for this long. Many
bugs only harm operations that are in flight at that moment, or were acknowledged just before."""
DAMAGED_NS: Final = 15_000_000_000
"""A node with damaged files need not serve. If a client still fails there this long after the last
heal, its successor uses another node."""
WATCH_S: Final = 2.0
POLL_S: Final = 0.2
BEFORE_HEAL: Final = "no fault now"
ALWAYS_EFFECTIVE: Final = ("kill", "pause")
"""Faults that must have an effect on any system, unless another fault has already taken their nodes
down. If they never do, the test is inconclusive."""


@dataclass(frozen=True, slots=True)
class LivePlan:
    """The options of a run that concern its clients and faults."""

    faults: Sequence[str]
    time_limit_s: float | None
    """With None, the run lasts as long as its faults need."""
    seed: int
    clients: int | None = None
    """With None, the number depends on the workload and the nodes: see `roles`."""
    rate: float = 200.0
    """The target rate of all clients together, in operations per second."""
    each_s: float | None = None
    """If set, each fault runs once and alone for this many seconds, and the time limit is
    ignored."""
    fail_fast: bool = False
    """Whether the test stops as soon as one of the checks of the history that are made while it
    runs finds an anomaly."""
    pace: float = 1.0
    """Scales the schedule: at a pace of 2, faults are twice as frequent and last half as long."""
    start_timeout_s: float | None = None
    """How many seconds a node may take to serve after a start. With None, the adapter decides."""
    are_named: bool = True
    """Whether the user chose the faults by name. If so, each one is injected at least once, and
    `kill` and `pause` must stop a node. Otherwise only the `DEFAULT_FAULTS` are sure to run."""
    may_pause: bool = True
    """False if the adapter refuses pauses."""
    replay: RecordedSchedule | None = None
    """If set, the run has just these faults, and `faults` lists their names."""


@dataclass(slots=True)
class RunProgress:
    """The current state of a live run, for the progress display."""

    ended: Counter[str] = field(default_factory=Counter)
    """The number of completed operations by outcome."""
    faults: list[str] = field(default_factory=list)
    """Describes each fault that is in force now."""
    phase: str = BEFORE_HEAL
    anomalies: Mapping[str, int] = field(default_factory=dict)
    """The anomalies found so far, by periodic checks."""


Watch = Callable[[RunProgress], None]
"""A callback that the run calls regularly with its progress."""


def has_network(plan: LivePlan, system: System) -> bool:
    """Return whether the system has several nodes that are expected to talk over a network.

    A system that starts no processes may have no network, unless the user has named its faults.
    """
    return len(system.nodes) > 1 and (plan.are_named or isinstance(system, Processes))


def _names(fault_sets: Iterable[FaultSet]) -> list[str]:
    return [name for fault_set in fault_sets for name in fault_set.faults]


class LiveRun(RunContext):
    """A run of one workload on one system, which must be running."""

    def __init__(
        self,
        plan: LivePlan,
        system: System,
        workload: Workload,
        note: Callable[[Op], None],
        directory: Path | None = None,
        calls: AdapterCalls | None = None,
    ) -> None:
        """`note` stores each operation of the history.

        If the run's `directory` is given, the history in it is checked periodically.
        """
        self._roles = roles = roles_of(plan.clients, len(system.nodes), workload)
        super().__init__(workload, plan.rate / (roles.writers + READER_SHARE * roles.readers), note)
        if isinstance(workload, TotalQueue):
            workload.optional_operations = getattr(system, "optional_operations", ())
        self.follows_faults = isinstance(workload, FollowsFaults)
        self._calls = calls or AdapterCalls(system, plan.start_timeout_s)
        if plan.faults:
            self.recovery_s = max(self.recovery_s, self._calls.start_timeout_s)
        self.client_grace_s = CLIENT_GRACE_S
        self.progress = RunProgress()
        self.stuck = False
        """Whether a client was still unable to write long after the heal."""
        self.effects: list[dict[str, Any]] = []
        """A row for each injected fault: its name, targets and time, and whether it had an
        effect."""
        self.client_nodes: list[int] = []
        """The node that each client process used, indexed by the process number."""
        self.unhealed: Callable[[], list[str]] = list
        """Names the faults that may still be in force when the run has ended."""
        self.schedule = RecordedSchedule([], 0)
        """The faults that were injected, once they have all ended."""
        self._missing = dict.fromkeys(
            name for name in plan.faults if plan.are_named or name in DEFAULT_FAULTS
        )
        """The faults that still have to be injected."""
        self._required = list(self._missing)
        self._met: set[str] = set()
        """The faults that have met a working client, with and without their variants."""
        self._working = trio.Event()
        """Set when a write has succeeded since the last heal."""
        self._was_working = False
        """Whether that was so when the latest heal began."""
        self._is_patient = True
        # A replay need not test more than its faults do.
        to_prove = plan.faults if plan.replay is None else ()
        self._lacks_partition = "partition" in to_prove and has_network(plan, system)
        """Whether a partition between nodes still has to show an effect, with no other fault in
        force. Beside a kill or a pause, it may only cut off a node that does nothing anyway."""
        self._is_random = False
        """Whether the aimed or random faults are running. One of them that has tested nothing is
        repeated alone afterwards."""
        self._leaders = LeaderChangeWatch(system, to_prove)
        self._has_found_leader = True
        """False if the run was to begin by isolating the leader, to force a failover, but found
        none."""
        self._recent: set[int | str] = set()
        """The client processes that have invoked an operation since the test began to count the
        writes that succeed during a fault. Only their writes count, since earlier ones were already
        in flight."""
        self._writes = 0
        self._writing: dict[int | str, int] = {}
        """For each process that is waiting for a write, the time at which it invoked that write."""
        self._noticed_ns = -1
        """The last time at which clients noticed trouble: an operation failed, or a write was
        slow."""
        self._written_ns = 0
        """When the last write succeeded."""
        self._healed_ns = 0
        """When the last heal ended."""
        self._burst_until_ns = 0
        self._is_injecting = False
        self._cut_off: set[int] = set()
        """The nodes that the current faults keep from reaching a majority."""
        self._with_client: set[int] = set()
        """The numbers of the current workers that have had a client."""
        self._spare_writers = 0
        lacks_readers = hasattr(workload, "next_read") and roles.readers < len(system.nodes)
        self._not_tried = NotTried(workload, len(system.nodes), lacks_readers=lacks_readers)
        self._targets = Random(f"targets/{plan.seed}")
        self._plan = plan
        self._system = system
        self._random = Random(plan.seed)
        self._began_ns = time.monotonic_ns()
        self.began = datetime.now().astimezone()
        """The moment from which the history's times count."""
        self._directory = directory
        self._enough = trio.CancelScope()
        self._wrote = trio.Event()

    def go(self, watch: Watch) -> None:
        """Run the workload and the faults, then the final reads, and report the progress to
        `watch`."""
        try:
            trio.run(self._watched, watch)
        except BaseExceptionGroup as error:  # `unhealed` tells of a heal that has failed
            if error.subgroup(KeyboardInterrupt) is not None:
                raise KeyboardInterrupt from None
            reason: BaseException | None = error.subgroup(Unsuitable)  # a lost machine, say
            while isinstance(reason, BaseExceptionGroup):
                reason = reason.exceptions[0]
            if reason is None:
                raise
            raise reason from None

    async def _watched(self, watch: Watch) -> None:
        # The run has its own task, because trio raises KeyboardInterrupt in this one. That would
        # abandon a fault halfway.
        async def run() -> None:
            with self._enough:
                await self.run()
            nursery.cancel_scope.cancel()

        with self._calls.hurrying_at_ctrl_c(self._announce_heal):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._show, watch)
                if self._directory is not None:
                    nursery.start_soon(check_periodically, self._directory, self._found)
                nursery.start_soon(run)
        if self._enough.cancelled_caught:
            watch(self.progress)  # shows the anomaly

    def _announce_heal(self) -> None:
        if faults := "; ".join(self.progress.faults):
            grace_s = deadlines.GRACE_S
            log.warning("healing first: %s. Another Ctrl-C leaves each step %g s", faults, grace_s)

    async def _show(self, watch: Watch) -> None:
        while True:
            await trio.sleep(WATCH_S)
            self._system.links.check()
            if isinstance(self._system, KafkaCompatible):
                self._system.check_commands()
            watch(self.progress)

    def _found(self, anomalies: Mapping[str, int]) -> None:
        is_recovering = self.now_ns() < self._healed_ns + self.recovery_s * 1e9
        if self._plan.faults and (is_recovering or self.excused_node() is not None):
            anomalies = {name: number for name, number in anomalies.items() if name != "stuck"}
        self.progress.anomalies = anomalies
        may_stop = self.progress.phase == BEFORE_HEAL  # let the last reads finish
        if anomalies and self._plan.fail_fast and may_stop:
            self._enough.cancel()

    def excused_node(self) -> int | None:
        """Return the node with damaged files, unless the system must work without it.

        Only quorate's own systems are known to, if a majority is left.
        """
        if isinstance(self._system, QuorateNodes) and len(self._system.nodes) > 2:
            return None
        return self._damaged_node()

    def _damaged_node(self) -> int | None:
        disks: Disks | None = getattr(self._system, "disks", None)
        return None if disks is None else disks.damaged

    async def run(self) -> None:
        """Run the workload, the faults and the final reads in the caller's trio event loop. Unlike
        `go`, this neither reports progress nor checks the history along the way."""
        self._began_ns, self.began = time.monotonic_ns(), datetime.now().astimezone()
        writers = range(self._roles.writers)
        readers = range(writers.stop, writers.stop + self._roles.readers)
        async with trio.open_nursery() as nursery:
            for number in writers:
                nursery.start_soon(self._use, number, Random(self._random.random()))
            for number in readers:
                nursery.start_soon(self._only_read, number)
            adding = trio.CancelScope()
            if self._roles.spare_writers:
                nursery.start_soon(self._add_spare_writers, nursery, readers.stop, adding)
            await self._disturb()
            adding.cancel()
            self.progress.phase = "healed"
            self.healed = True
        self.progress.phase = "healed, last reads"
        self._with_client.clear()
        async with trio.open_nursery() as nursery:
            for number in range(readers.stop if self._plan.clients else writers.stop):
                nursery.start_soon(self._read_all, number)
        if self.effects:
            await self._leaders.look()
        ended = await self._calls.step("ended()", self._system.ended)
        if ended:
            self._done_to_nodes(HEAL, None, ended)

    # --- clients

    async def _use(self, number: int, random: Random) -> None:
        async with aclosing(ClientWorker(self, number, random)) as worker:
            if not await worker.work():
                self.stuck = True

    def _further_worker(self, number: int) -> ClientWorker:
        """Create a reader or a spare writer. It leaves the random numbers of the faults alone."""
        return ClientWorker(self, number, Random(f"client/{self._plan.seed}/{number}"))

    async def _only_read(self, number: int) -> None:
        async with aclosing(self._further_worker(number)) as worker:
            await worker.only_read(self.workload.next_read)  # type: ignore[attr-defined]

    async def _add_spare_writers(
        self, nursery: trio.Nursery, first_number: int, scope: trio.CancelScope
    ) -> None:
        """Start one more writer at intervals while writers wait, although a majority could work."""
        interval_s = spare_writer_interval_s(failover_of(self._system))
        numbers = count(first_number)
        with scope:
            while True:
                await trio.sleep(interval_s)
                since_ns = self.now_ns() - interval_s * 1e9
                is_waiting = any(began_ns <= since_ns for began_ns in self._writing.values())
                is_stalled = is_waiting and self._written_ns <= since_ns
                may_add = self._spare_writers < self._roles.spare_writers
                if is_stalled and may_add and self._is_split():
                    self._spare_writers += 1
                    nursery.start_soon(self._write_while_split, next(numbers))

    def _is_split(self) -> bool:
        """Return whether some nodes are cut off from a majority, and others are not."""
        return 0 < len(self._cut_off) < len(self._system.nodes)

    async def _write_while_split(self, number: int) -> None:
        async with aclosing(self._further_worker(number)) as worker:
            await worker.work_while(self._is_split)
        self._spare_writers -= 1

    async def _read_all(self, number: int) -> None:
        async with aclosing(ClientWorker(self, number, self._random)) as worker:
            await worker.read_all()

    def now_ns(self) -> int:
        return time.monotonic_ns() - self._began_ns

    async def pause(self, seconds: float) -> None:
        await trio.sleep(seconds)

    async def rest(self, seconds: float) -> None:
        is_burst = self.now_ns() < self._burst_until_ns
        await self.pause(seconds / BURST_RATE if is_burst else seconds)

    def only_writes(self, process: int) -> bool:
        """Keep writers from reading as a fault begins, and then at the nodes that it has cut off.

        A writer that waits for a read there would miss that the node still acknowledges writes.
        """
        if self._roles.readers < len(self._system.nodes):
            return False
        return self._is_injecting or self.client_nodes[process] in self._cut_off

    def new_client(self, number: int) -> AsyncClient:
        """Create the client with this number, and choose its node. Clients are spread evenly over
        the nodes; once all faults have ended, only over the nodes that are still up."""
        nodes, ended = self._system.nodes, self._ended()
        damaged = self._damaged_node()
        is_late = self.healed and self.now_ns() - self._healed_ns >= DAMAGED_NS
        if damaged is not None and is_late and number in self._with_client:
            ended.add(damaged)
        self._with_client.add(number)
        nodes = [node for node in nodes if node not in ended] or nodes
        node = nodes[number % len(nodes)]
        self.client_nodes.append(node)
        open_ = partial(self._system.client, self.workload.client, node)
        return ThreadedClient(open_, results_of(self.workload))

    def _ended(self) -> set[int]:
        """Return the nodes that have exited by themselves after the final heal, which nothing will
        restart. Before that heal, return an empty set."""
        if not self.healed:
            return set()
        ended = deadlines.in_thread("ended()", self._calls.step_s, self._system.ended)
        return {node for node, _ in ended}

    def record(self, kind: str, process: int | str, wanted: Invocation, error: Any = None) -> None:
        if kind == OK and self.awaited.may_be_last(*self._invoked.get(process, wanted)):
            self._working.set()
        super().record(kind, process, wanted, error)
        if isinstance(process, int):
            self._not_tried.note(kind, process, self.client_nodes[process], wanted)
        if kind == INVOKE:
            self._recent.add(process)
            if self.awaited.is_write(*wanted):
                self._writing[process] = self.now_ns()
        elif process != NEMESIS:
            self.progress.ended[kind] += 1
            now_ns, began_ns = self.now_ns(), self._writing.pop(process, None)
            if kind == OK and began_ns is not None:
                self._wrote.set()
                self._written_ns = now_ns
                self._writes += process in self._recent and self.awaited.has_writes
            is_refused = kind == FAIL and wanted[0] not in self.expects.conditional
            if is_refused or kind == INFO or now_ns - (began_ns or now_ns) >= NOTICED_NS:
                self._noticed_ns = now_ns

    # --- faults

    async def _disturb(self) -> None:
        random = Random(self._random.random())
        plan = self._plan
        watch = self._leaders if plan.faults and len(self._system.nodes) > 1 else None
        names = list(plan.faults)
        if "partition" in names:
            names += [LEADER_CUT_OFF, ALL_CUT_OFF]
        aimed = _names([*self._aimed(None), *self._sequences(has_leader=True)])
        nemesis = LiveNemesis(
            self._system,
            [*names, *aimed, *filter(None, [self._leaders.fault])],
            random,
            self._done_to_nodes,
            self._takes_writes,
            self,
            watch,
            self._calls,
        )
        self.progress.faults, self.unhealed = nemesis.in_force, nemesis.unhealed
        try:
            if plan.replay is None:
                await self._follow_plan(nemesis, random)
            else:
                await self._replay(nemesis, plan.replay)
        finally:
            self.schedule = RecordedSchedule(nemesis.injections, round(self.now_ns() / 1e9, 3))

    async def _replay(self, nemesis: LiveNemesis, schedule: RecordedSchedule) -> None:
        """Inject each fault at its time, or as soon as the system serves and has a leader."""
        for group in healed_together(schedule.faults):
            await self._sleep_until(group[0].at_s - NOTICE_S)
            await self._clients_work()
            if group[0].leader is not None and await self._expects_leader():
                await self._wait_for_leader(BACK_S)
            await nemesis.run([replays.fault_set(group, self.now_ns() / 1e9)])
        await self._sleep_until(schedule.end_s)

    async def _sleep_until(self, time_s: float) -> None:
        await trio.sleep(max(0, time_s - self.now_ns() / 1e9))

    async def _expects_leader(self) -> bool:
        """Return whether the adapter has ever named a leader, or states a failover time."""
        if not self._leaders.knows_any:
            await self._leaders.look()
        return self._leaders.knows_any or failover_of(self._system) is not None

    async def _follow_plan(self, nemesis: LiveNemesis, random: Random) -> None:
        plan = self._plan
        # Each phase starts from the same random state, so that what it draws does not depend on
        # how far the previous one got.
        state = random.getstate()
        if plan.each_s is not None:
            aimed = _names(self._aimed(None))
            if self._sequences(has_leader=True):
                self._not_tried.of_sequences = NO_SEQUENCE
            self._not_tried.leave_out([name for name in aimed if name not in plan.faults], IN_TURN)
            await self._run_alone(nemesis, at_pace(in_turn(plan.faults, plan.each_s), plan.pace))
        else:
            if "partition" in plan.faults or LEADER_CUT_OFF in plan.faults:
                await self._isolate_leader(nemesis)
            self._is_random, began = True, trio.current_time()
            await self._run_alone(nemesis, fit := await self._choose_aimed())
            if any(each.steps for each in fit) and not nemesis.writes_between_steps:
                self._not_tried.of_sequences = NO_WRITE_IN_SEQUENCE
            aimed_s = trio.current_time() - began
            with trio.move_on_after(random_faults_s(plan.time_limit_s, aimed_s, plan.pace)):
                random.setstate(state)
                drawn = at_pace(fault_sets(plan.faults, random), plan.pace)
                await nemesis.run(map(self._with_a_missing_fault, drawn) if fit else drawn)
            self._is_random = False
        random.setstate(state)
        await self._make_up_for_failover(nemesis)
        if self._lacks_partition:
            self._missing[ALL_CUT_OFF] = None  # It meets any traffic between nodes.
        random.setstate(state)
        await self._run_alone(nemesis, at_pace(each_alone(list(self._missing)), plan.pace))

    def _aimed(self, failover_s: float | None) -> list[FaultSet]:
        return aimed_faults(self._plan.faults, len(self._system.nodes), failover_s, self._plan.pace)

    def _sequences(self, *, has_leader: bool) -> list[FaultSet]:
        plan, nodes = self._plan, self._system.nodes
        return sequences(
            plan.faults, nodes, plan.pace, has_leader=has_leader, may_pause=plan.may_pause
        )

    async def _choose_aimed(self) -> list[FaultSet]:
        """Return the aimed faults that fit into the time limit, and note the others as not tried.

        If the adapter states no failover time, they follow that of the first partition.
        """
        plan, seen_s = self._plan, self._leaders.failover_s or 0
        is_slow = FAILOVERS * seen_s > LASTS_S[1]
        failover_s = failover_of(self._system) or (seen_s if is_slow else None)
        wanted = self._aimed(failover_s)
        has_leader = not wanted or await self._expects_leader()
        if not has_leader:
            first = [LEADER_CUT_OFF] if "partition" in plan.faults else []
            blind = [name for name in (*first, *_names(wanted)) if name not in plan.faults]
            self._not_tried.leave_out(list(filter(needs_leader, blind)), NO_LEADER)
            wanted = at_each_node(wanted, plan.faults, self._system.nodes)
        wanted += self._sequences(has_leader=has_leader)
        fit = fitting(wanted, plan.time_limit_s)
        if any(each.steps for each in wanted if each not in fit):
            self._not_tried.of_sequences = NO_SEQUENCE
        # The first partition was aimed at the leader too, and all nodes down need no failover.
        unfit = _names(each for each in wanted if each not in fit and not each.steps)
        left_out = [name for name in unfit if name != LEADER_CUT_OFF or not has_leader]
        short = _names(each for each in fit if each.lasts_s < (failover_s or 0) and not each.steps)
        hurried = [name for name in short if name not in (LEADER_CUT_OFF, *ALL_DOWN)]
        self._not_tried.leave_out(left_out, NO_TIME)
        self._not_tried.leave_out(hurried, HURRIED)
        return fit

    async def _run_alone(self, nemesis: LiveNemesis, fault_sets: Iterable[FaultSet]) -> None:
        """Inject faults that need a working system. Random ones may also hit one that recovers."""
        for fault_set in fault_sets:
            await self._clients_work()
            await nemesis.run([fault_set])

    async def _clients_work(self) -> None:
        """Wait until a write has succeeded since the last heal, but only once in vain."""
        if self._is_patient:
            with trio.move_on_after(max(BACK_S, self._calls.start_timeout_s)):
                await self._working.wait()
            self._is_patient = self._working.is_set()

    async def _make_up_for_failover(self, nemesis: LiveNemesis) -> None:
        """Aim one more fault at the leader, if none has outlasted a failover so far."""
        plan, leaders, name = self._plan, self._leaders, self._leaders.fault
        if name is None or not leaders.lacks_failover or leaders.has_waited:
            return
        self._not_tried.make_up_for(name)
        if plan.each_s is None:
            test = failover_test(name, failover_of(self._system), plan.pace)
            await self._run_alone(nemesis, [test])
        elif name not in plan.faults:  # Chance may have spared the leader.
            await self._run_alone(nemesis, at_pace(in_turn([name], plan.each_s), plan.pace))

    def _with_a_missing_fault(self, drawn: FaultSet) -> FaultSet:
        """Add a fault that has not run yet, which would otherwise come after the time limit.

        Aimed faults leave less time for random ones, so more would be left out by chance.
        """
        missing = [name for name in self._missing if name not in drawn.faults]
        return drawn._replace(faults=[*drawn.faults, *missing[:1]])

    async def _isolate_leader(self, nemesis: LiveNemesis) -> None:
        if failover_s := failover_of(self._system):
            self._has_found_leader = await self._wait_for_leader(max(failover_s, BACK_S))
        await self._run_alone(nemesis, [failover_test(LEADER_CUT_OFF, failover_s, self._plan.pace)])
        self._missing.pop("partition", None)

    async def _wait_for_leader(self, seconds: float) -> bool:
        """Return whether a leader shows up in time. Nodes that serve may still be electing one."""
        deadline = trio.current_time() + seconds
        while not await trio.to_thread.run_sync(self._has_leader, abandon_on_cancel=True):
            if trio.current_time() >= deadline:
                return False
            await trio.sleep(POLL_S)
        return True

    def _has_leader(self) -> bool:
        """Return whether the system has a leader, or else one of its partitions does."""
        if leader_of(self._leaders.system) is not None:
            return True
        return any(node is not None for node in leaders(self._leaders.system).values())

    def figures(self) -> dict[str, Any]:
        """Return statistics and warnings on whether the injected faults had an effect, for
        `Verdict.figures`. They cannot be derived from the recorded operations."""
        figures, is_ours = evidence.figures(self.effects), is_built_in(self._system)
        ran = {row["fault"] for row in self.effects}
        idle = [each for each in self._plan.faults if each.partition(":")[0] not in ran]
        figures |= {evidence.NOT_RUN: ", ".join(idle)} if idle else {}
        if untested := [each.text(is_built_in=is_ours) for each in self._untested()]:
            figures[inconclusive.UNTESTED] = untested
        if (node := self.excused_node()) is not None:
            figures[inconclusive.DAMAGED] = f"node {node}"
        if self._plan.replay is not None:  # The advice below is on the choice of faults.
            return figures
        is_said = self._leaders.has_changed or self._leaders.lacks_failover
        if self.effects and len(self._system.nodes) > 1 and not is_said:
            is_known = self._leaders.knows_any
            remark = inconclusive.SAME_LEADERS if is_known else inconclusive.UNKNOWN_LEADERS
            figures[inconclusive.LEADERS] = remark.text(is_built_in=is_ours)
            if not is_known and not is_ours and (reason := self._leaders.guarded.last_failure):
                figures[inconclusive.LEADERS] += f" ({reason})"
        return figures | self._not_tried.figures()

    def _untested(self) -> Iterator[inconclusive.Advice]:
        """Yield the reasons why the faults have tested too little for the verdict `valid`."""
        plan, system = self._plan, self._system
        if self._missing:
            yield inconclusive.never_ran(list(self._missing))
        for fault in ALWAYS_EFFECTIVE:
            effects = {row["had_effect"] for row in self.effects if row["fault"] == fault}
            is_selected = any(name.partition(":")[0] == fault for name in plan.faults)
            if plan.are_named and is_selected and effects == {False}:
                yield inconclusive.stopped_nothing(fault)
        if unmet := [name for name in self._required if name not in {*self._met, *self._missing}]:
            yield inconclusive.met_no_client(unmet)
        if self._leaders.fault is not None and self._leaders.lacks_failover:
            yield inconclusive.no_failover(self._leaders.fault)
        elif not self._has_found_leader and not self._leaders.failed_over.is_set():
            yield inconclusive.NO_LEADER
        needs_links = has_network(plan, system) and any(map(is_between_nodes, plan.faults))
        if needs_links and system.links.is_bypassed():
            yield inconclusive.BYPASSED
        elif self._lacks_partition and not self._missing:
            yield inconclusive.NO_PARTITION

    def expect_fault(self, faults: Sequence[str], leader: int | None) -> int:
        """Tell the workload which node the faults aim at: the leader, or else a random one."""
        assert isinstance(self.workload, FollowsFaults)
        target = self._targets.choice(self._system.nodes) if leader is None else leader
        kinds = {name.partition(":")[0] for name in faults}
        self.workload.expect_fault(kinds, lambda process: self.client_nodes[process] == target)
        return target

    def fault_begins(self) -> None:
        self._burst_until_ns = self.now_ns() + BURST_NS
        self._is_injecting = True
        if isinstance(self.workload, FollowsFaults):
            self.workload.fault_begins()

    def fault_ended(self) -> None:
        self._is_injecting = False
        if isinstance(self.workload, FollowsFaults):
            self.workload.fault_ended(self.now_ns())

    def count_writes(self) -> Callable[[], int]:
        """Return a function that counts the writes which begin after this call, and succeed."""
        self._recent, self._writes = set(), 0
        return lambda: self._writes

    def saw(self, fault: str, whom: Any, began_ns: int, found: evidence.Evidence, /) -> None:
        """Record whether a fault that has just been healed had an effect.

        If the fault itself could not tell (`found`), it counts as effective when clients'
        operations failed or were slow while it lasted.
        """
        is_waiting = any(self.now_ns() - each >= NOTICED_NS for each in self._writing.values())
        if found.had_effect is None and (is_waiting or self._noticed_ns >= began_ns):
            found = evidence.Evidence(True, "operations of clients failed or waited")
        kind = fault.partition(":")[0]
        self.effects.append(evidence.row(kind, whom, began_ns, found))
        is_aimed_variant = fault not in self._plan.faults and fault not in self._missing
        # A random fault that has tested nothing stays missing, and runs again alone: the time limit
        # may have cut it short, or another fault may have taken its nodes down first.
        if (found.had_effect is not False and self._was_working) or not self._is_random:
            self._missing.pop(kind if is_aimed_variant else fault, None)
            if self._was_working:
                self._met |= {fault, kind}
        cuts_only_peers = kind == "partition" and whom[0] not in OF_CLIENTS
        if cuts_only_peers and found.had_effect and not self._is_random:
            self._lacks_partition = False

    async def _takes_writes(self) -> None:
        self._wrote = trio.Event()
        with trio.move_on_after(BACK_S):
            await self._wrote.wait()

    def _done_to_nodes(self, fault: str, whom: Any, error: Any = None) -> None:
        """Record a fault or a heal in the history, as an operation of the nemesis."""
        self.record(INFO, NEMESIS, (fault, whom), error)
        if fault == HEAL:
            if whom is None:
                self._was_working = self._working.is_set()
            else:
                self._working = trio.Event()
                self._healed_ns = self.now_ns()
            self._cut_off = set()
            self._not_tried.heal_began()
        elif whom is not None:
            self._is_injecting = False
            self._cut_off = self._system.links.cut_off(self._system.nodes)
            self._not_tried.fault_began(self._cut_off)
