"""Runs the clients of a workload during faults; after the final heal, they read all data."""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from threading import Lock, Thread
from typing import Any, Final

import trio

from jepsen import deadlines
from jepsen.clients.client import AsyncClient, Client, Unknown, Unsuitable
from jepsen.faults import evidence, inconclusive, is_between_nodes
from jepsen.faults.network import OF_CLIENTS
from jepsen.faults.schedule import (
    ALL_CUT_OFF,
    DEFAULT_FAULTS,
    LEADER_CUT_OFF,
    at_pace,
    each_alone,
    fault_sets,
    first_partition,
    in_turn,
)
from jepsen.faults.targets import leaders
from jepsen.histories.operation import FAIL, HEAL, INFO, INVOKE, NEMESIS, OK, Op
from jepsen.live.adapter_calls import AdapterCalls
from jepsen.live.leaders import LeaderChangeWatch
from jepsen.live.nemesis import LiveNemesis
from jepsen.live.periodic_check import check_periodically
from jepsen.systems.kafka_compatible import KafkaCompatible
from jepsen.systems.processes import Processes
from jepsen.systems.system import System
from jepsen.user_errors import check_client, check_result, failover_of, is_built_in, leader_of
from jepsen.workers import ClientWorker, RunContext
from jepsen.workloads.results import ResultShape, results_of
from jepsen.workloads.workload import Invocation, Workload

log = logging.getLogger(__name__)

INVOKED_S: Final = 20.0
"""The time limit of an operation and of `close`, after which the client is abandoned."""
BACK_S: Final = 8.0
"""The maximum time to wait for a system to accept writes before the next fault."""
NOTICED_NS: Final = 250_000_000
"""A write that takes this many nanoseconds counts as disturbed. For a fault whose effect cannot be
checked directly, such a write is taken as proof that it had one."""
CLIENT_GRACE_S: Final = 2.0
"""See `RunContext.client_grace_s`."""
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
    time_limit_s: float
    seed: int
    clients: int = 5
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
        super().__init__(workload, plan.rate / plan.clients, note)
        self.recovery_s = max(self.recovery_s, plan.start_timeout_s or 0)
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
        self._missing = dict.fromkeys(
            name for name in plan.faults if plan.are_named or name in DEFAULT_FAULTS
        )
        """The faults that still have to be injected."""
        self._lacks_partition = "partition" in plan.faults and has_network(plan, system)
        """Whether a partition between nodes still has to show an effect, with no other fault in
        force. Beside a kill or a pause, it may only cut off a node that does nothing anyway."""
        self._is_random = False
        """Whether the random schedule is running. Outside it, faults come one at a time."""
        self._leaders = LeaderChangeWatch(system)
        self._has_failed_over = True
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
        self._plan = plan
        self._system = system
        self._calls = calls or AdapterCalls(system, plan.start_timeout_s)
        self._random = Random(plan.seed)
        self._began_ns = time.monotonic_ns()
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
        self.progress.anomalies = anomalies
        if self._plan.fail_fast and self.progress.phase == BEFORE_HEAL:  # let the last reads finish
            self._enough.cancel()

    async def run(self) -> None:
        """Run the workload, the faults and the final reads in the caller's trio event loop. Unlike
        `go`, this neither reports progress nor checks the history along the way."""
        self._began_ns = time.monotonic_ns()
        numbers = range(self._plan.clients)
        async with trio.open_nursery() as nursery:
            for number in numbers:
                nursery.start_soon(self._use, number, Random(self._random.random()))
            await self._disturb()
            self.progress.phase = "healed"
            self.healed = True
        self.progress.phase = "healed, last reads"
        async with trio.open_nursery() as nursery:
            for number in numbers:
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

    async def _read_all(self, number: int) -> None:
        async with aclosing(ClientWorker(self, number, self._random)) as worker:
            await worker.read_all()

    def now_ns(self) -> int:
        return time.monotonic_ns() - self._began_ns

    async def pause(self, seconds: float) -> None:
        await trio.sleep(seconds)

    def new_client(self, number: int) -> AsyncClient:
        """Create the client with this number, and choose its node. Clients are spread evenly over
        the nodes; once all faults have ended, only over the nodes that are still up."""
        nodes, ended = self._system.nodes, self._ended()
        nodes = [node for node in nodes if node not in ended] or nodes
        node = nodes[number % len(nodes)]
        self.client_nodes.append(node)
        open_ = partial(self._system.client, self.workload.client, node)
        return _InThreads(open_, results_of(self.workload))

    def _ended(self) -> set[int]:
        """Return the nodes that have exited by themselves after the final heal, which nothing will
        restart. Before that heal, return an empty set."""
        if not self.healed:
            return set()
        ended = deadlines.in_thread("ended()", self._calls.step_s, self._system.ended)
        return {node for node, _ in ended}

    def record(self, kind: str, process: int | str, wanted: Invocation, error: Any = None) -> None:
        super().record(kind, process, wanted, error)
        if kind == INVOKE:
            self._recent.add(process)
            if self.awaited.is_write(*wanted):
                self._writing[process] = self.now_ns()
        elif process != NEMESIS:
            self.progress.ended[kind] += 1
            now_ns, began_ns = self.now_ns(), self._writing.pop(process, None)
            if kind == OK and began_ns is not None:
                self._wrote.set()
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
        nemesis = LiveNemesis(
            self._system,
            names,
            random,
            self._done_to_nodes,
            self._takes_writes,
            self,
            watch,
            self._calls,
        )
        self.progress.faults, self.unhealed = nemesis.in_force, nemesis.unhealed
        # Each phase starts from the same random state, so that what it draws does not depend on
        # how far the previous one got.
        state = random.getstate()
        if plan.each_s is not None:
            await nemesis.run(at_pace(in_turn(plan.faults, plan.each_s), plan.pace))
        else:
            if LEADER_CUT_OFF in names:
                await self._isolate_leader(nemesis)
            random.setstate(state)
            self._is_random = True
            with trio.move_on_after(plan.time_limit_s):
                await nemesis.run(at_pace(fault_sets(plan.faults, random), plan.pace))
            self._is_random = False
        if self._lacks_partition:
            self._missing[ALL_CUT_OFF] = None  # It meets any traffic between nodes.
        if self._missing:
            random.setstate(state)
            await self._takes_writes()
            await nemesis.run(at_pace(each_alone(list(self._missing)), plan.pace))

    async def _isolate_leader(self, nemesis: LiveNemesis) -> None:
        if failover_s := failover_of(self._system):
            self._has_failed_over = await self._wait_for_leader(max(failover_s, BACK_S))
        await nemesis.run([first_partition(failover_s, self._plan.pace)])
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
        if self.effects and len(self._system.nodes) > 1 and not self._leaders.has_changed:
            is_known = self._leaders.knows_any
            remark = inconclusive.SAME_LEADERS if is_known else inconclusive.UNKNOWN_LEADERS
            figures[inconclusive.LEADERS] = remark.text(is_built_in=is_ours)
            if not is_known and not is_ours and (reason := self._leaders.guarded.last_failure):
                figures[inconclusive.LEADERS] += f" ({reason})"
        return figures

    def _untested(self) -> Iterator[inconclusive.Advice]:
        """Yield the reasons why the faults have tested too little for the verdict `valid`."""
        plan, system = self._plan, self._system
        if self._missing:
            yield inconclusive.never_ran(list(self._missing))
        for fault in ALWAYS_EFFECTIVE:
            effects = {row["had_effect"] for row in self.effects if row["fault"] == fault}
            if plan.are_named and effects == {False}:
                yield inconclusive.stopped_nothing(fault)
        if not self._has_failed_over:
            yield inconclusive.NO_LEADER
        needs_links = has_network(plan, system) and any(map(is_between_nodes, plan.faults))
        if needs_links and system.links.is_bypassed():
            yield inconclusive.BYPASSED
        elif self._lacks_partition and not self._missing:
            yield inconclusive.NO_PARTITION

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
        # A random fault without an effect stays missing, and runs again alone: the time limit may
        # have cut it short, or another fault may have taken its nodes down first.
        if found.had_effect is not False or not self._is_random:
            self._missing.pop(fault, None)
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


class _InThreads:
    """Adapts a blocking client to the async test runner, by making its calls in threads. The client
    is created when the first operation needs it."""

    def __init__(self, open_: Callable[[], Client], results: Mapping[str, ResultShape]) -> None:
        self._results = results
        self._open = open_
        self._client: Client | None = None
        self._in_use = Lock()
        self._abandoned = False

    async def invoke(self, f: str, value: Any) -> Any:
        with trio.move_on_after(INVOKED_S):
            try:
                return await trio.to_thread.run_sync(self._invoke, f, value, abandon_on_cancel=True)
            except trio.Cancelled:
                self._abandoned = True
                Thread(target=self._close_abandoned, daemon=True).start()
                raise
        raise Unknown(f"the client did not return within {INVOKED_S:g} s")

    def _invoke(self, f: str, value: Any) -> Any:
        with self._in_use:
            if self._client is None and not self._abandoned:
                opened = self._open()
                check_client(opened)
                self._client = opened
            if (client := self._client) is None or self._abandoned:
                raise Unknown("the client was abandoned")
            try:
                result = client.invoke(f, value)
            except Unknown as error:
                if value is None and error.value is not None:  # what is known is a whole result
                    check_result(self._results, f, value, error.value)
                raise
        check_result(self._results, f, value, result)
        return value if result is None and self._is_echo(f) else result

    def _is_echo(self, f: str) -> bool:
        """Return whether the result of the operation named `f` is just a copy of its argument, as
        for a plain write. A client may then return None instead."""
        return f in self._results and self._results[f].request == self._results[f].example

    async def close(self) -> None:
        """Close the client, with a time limit: after a broker's restart, librdkafka may never
        finish."""
        if not self._abandoned:
            with trio.move_on_after(INVOKED_S) as limit:
                limit.shield = True
                await trio.to_thread.run_sync(self._close, abandon_on_cancel=True)
            if limit.cancelled_caught:
                log.warning("a client's close() did not return within %g s: abandoned", INVOKED_S)

    def _close(self) -> None:
        with self._in_use:
            client, self._client = self._client, None
        if client is not None:
            client.close()

    def _close_abandoned(self) -> None:
        """Close a client that was given up because its operation timed out or was cancelled, as
        soon as that operation returns.

        A consumer would otherwise go on sending heartbeats, and its group could not be deleted.
        """
        with suppress(Exception):  # Its system may have been stopped since.
            self._close()
