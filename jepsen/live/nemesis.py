"""Injects faults according to a schedule, and heals them."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from random import Random
from typing import Any, Final, Protocol, cast

import trio

from jepsen.faults import new_fault
from jepsen.faults.evidence import Evidence, despite_writes
from jepsen.faults.schedule import AIMED_FAILOVERS, FAILOVER_S_MAX, FaultSet, FaultStep
from jepsen.faults.targets import by_role
from jepsen.histories.fault_words import described
from jepsen.histories.injections import Injection
from jepsen.histories.operation import HEAL
from jepsen.live.adapter_calls import AdapterCalls, failure
from jepsen.live.failovers import LeaderChangeWatch
from jepsen.live.leaders import ASK_DURING_FAULT_S, ASK_S, GuardedSystem, WithKnownLeader
from jepsen.plugins.deadlines import Overdue
from jepsen.systems.system import System

NOTICE_S: Final = 1.0
"""A workload that prepares for faults is told of them this many seconds ahead."""
BURST_S: Final = 0.1
"""Clients begin their burst of operations this many seconds before a fault."""


class FaultWitness(Protocol):
    """What the nemesis (the fault injector) needs from the running test to find out whether its
    faults have an effect: the clock, a count of the clients' writes, and a place to record the
    findings. It also lets the clients prepare for a fault."""

    follows_faults: bool
    """Whether the workload wants `expect_fault` to be called."""

    def expect_fault(self, faults: Sequence[str], leader: int | None) -> int:
        """Prepare for these faults. Return the node that they should hit if no leader is known."""

    def fault_begins(self) -> None:
        """Take note that faults are injected in a moment."""

    def fault_ended(self) -> None:
        """Take note that no fault is in force or expected any longer."""

    def now_ns(self) -> int:
        """Return the nanoseconds since the beginning of the history."""

    def count_writes(self) -> Callable[[], int]:
        """Return a function that counts the writes which begin after this call, and succeed."""

    def saw(self, fault: str, whom: Any, began_ns: int, evidence: Evidence, /) -> None:
        """Record whether a fault had an effect, after it has been healed. `fault` is its name, such
        as `kill` or `partition:ring`, and `whom` the nodes or links that it targeted."""


class LiveNemesis:
    """Injects faults into one system, which must be running."""

    def __init__(
        self,
        system: System,
        faults: Sequence[str],
        random: Random,
        note: Callable[[str, Any, Any], None],
        recovered: Callable[[], Awaitable[object]] = trio.lowlevel.checkpoint,
        witness: FaultWitness | None = None,
        leaders: LeaderChangeWatch | None = None,
        calls: AdapterCalls | None = None,
    ) -> None:
        """Prepare to inject the named `faults` into `system`.

        - `note` records events. It is called before and after each fault and each heal. It is also
          told of nodes that have exited by themselves, before a heal and after `recovered`.
        - `recovered` is awaited after each heal, and should return when the system serves again.
          More faults would reveal little about a system that is still down.
        - `witness` is told whether each fault had an effect. Without one, effects are not checked.
        """
        self.in_force: list[str] = []
        self.injections: list[Injection] = []
        """The faults that have been healed. Without a witness, none are recorded."""
        self.writes_between_steps = 0
        """How many writes have succeeded while a sequence waited for its next fault."""
        self._doubts: dict[str, str] = {}
        """Why each of these faults may outlast the heal. A later heal that succeeds proves nothing,
        because a fault forgets its targets when it is asked to end."""
        self._system = cast("System", GuardedSystem(system, ASK_DURING_FAULT_S))
        self._ask_for_leader = (leaders.guarded if leaders else GuardedSystem(system, ASK_S)).leader
        self._step = (calls or AdapterCalls(system)).step
        self._faults = {name: new_fault(name, random) for name in faults}
        self._random = random
        self._note = note
        self._recovered = recovered
        self._witness = witness
        self._leaders = leaders
        self._begun: dict[str, tuple[Injection, int]] = {}
        """Maps the name of each fault that is in force to its record, and to the time at which it
        was in place, in nanoseconds."""
        self._writes: Callable[[], int] = int
        """Returns how many writes have succeeded since faults stopped all nodes. The default,
        `int`, is simply a function that returns 0."""

    async def run(self, fault_sets: Iterable[FaultSet]) -> None:
        """Inject each of the `fault_sets` (faults that occur together) in turn, and heal it before
        the next. Stop when none is left, or when cancelled."""
        try:
            for fault_set in fault_sets:
                leader = await self._rest(fault_set)
                await self._make(fault_set, leader)
                if self.in_force:
                    await self._heal()
                    self._tell_of_end()
                    await self._recovered()
                    if self._leaders is not None:
                        await self._leaders.look_after_heal(fault_set)
                    if ended := await self._ended():
                        self._note(HEAL, None, ended)
        finally:
            await self._heal()
            self._tell_of_end()  # The time limit may also come between a notice and its fault.

    def _tell_of_end(self) -> None:
        if self._witness is not None:
            self._witness.fault_ended()

    def unhealed(self) -> list[str]:
        """Return a sentence for each fault that may still be in force, once `run` has ended."""
        reasons = dict.fromkeys(self.in_force, "its heal was interrupted") | self._doubts
        return [f"a fault may still be in force: {fault} ({why})" for fault, why in reasons.items()]

    def _doubt(self, faults: Iterable[str], reason: str) -> None:
        for fault in faults:
            self._doubts.setdefault(fault, reason)

    async def _inject[T](self, name: str, call: Callable[[System], T], system: System) -> T:
        """Begin or change a fault. A call that is abandoned may still act after the heal."""
        try:
            return await self._step(f"call for the fault {name}", call, system)
        except Overdue as error:
            self._doubt([name.partition(":")[0]], str(error))
            raise

    async def _rest(self, fault_set: FaultSet) -> int | None:
        """Wait until the faults are due, and return the node that they should take for the leader.

        It is asked for before the first fault, which may keep the nodes from answering.
        """
        until = trio.current_time() + fault_set.after_s
        if self._leaders is not None:
            await self._leaders.look()
        witness = self._witness
        if witness is None or not fault_set.faults:
            await trio.sleep_until(until)
            return await self._leader(fault_set) if fault_set.faults else None

        target = None
        if witness.follows_faults:
            await trio.sleep_until(until - NOTICE_S)
            target = witness.expect_fault(fault_set.faults, await self._leader(fault_set))
        burst_s = min(BURST_S, fault_set.after_s)
        await trio.sleep_until(until - burst_s)
        leader = await self._leader(fault_set)
        witness.fault_begins()
        await trio.sleep(burst_s)
        return target if leader is None else leader

    async def _leader(self, fault_set: FaultSet) -> int | None:
        """Return the leader. To force a failover, the leader of any partition will do."""
        ask: Callable[[], int | None] = self._ask_for_leader
        leader = await trio.to_thread.run_sync(ask, abandon_on_cancel=True)
        if leader is None:
            leader = fault_set.leader
        if self._leaders is None or not self._leaders.needs_failover:
            return leader
        await self._leaders.look()
        is_test = self._leaders.is_test(fault_set)
        if leader is None and is_test and (leading := self._leaders.leading_nodes()):
            return self._random.choice(leading)
        return leader

    async def _make(self, fault_set: FaultSet, leader: int | None) -> None:
        began = trio.current_time()
        successors = by_role(self._system.nodes, fault_set.leader, leader)
        known = leader
        for name, planned in zip_longest(fault_set.faults, fault_set.steps):
            step = planned
            if step is not None:
                await self._wait_for_step(began + step.offset_s)
                step = step._replace(targets=self._faults[name].moved(step.targets, successors))
            with trio.CancelScope(shield=True):  # so that each fault is recorded and healed
                await self._begin(name, step, leader, known)
            if known in self._faults[name].halted():
                known = None
        if self._witness is not None and self._halts_all():
            self._writes = self._witness.count_writes()
        async with trio.open_nursery() as nursery:
            if self._leaders is not None and fault_set.faults:
                cut_off = self._system.links.cut_off(self._system.nodes)
                self._leaders.fault_began(fault_set, cut_off | self._halted())
                nursery.start_soon(self._leaders.keep_looking)
            for name in fault_set.faults:
                nursery.start_soon(self._go_on, name)
            if fault_set.steps:
                await trio.sleep_until(began + fault_set.lasts_s)
            else:
                await self._last(fault_set)
            nursery.cancel_scope.cancel()

    async def _wait_for_step(self, due: float) -> None:
        writes = int if self._witness is None else self._witness.count_writes()
        await trio.sleep_until(due)
        self.writes_between_steps += writes()

    async def _begin(
        self, name: str, step: FaultStep | None, leader: int | None, known: int | None
    ) -> None:
        """Inject one fault of a set. `leader` is the node that led before the first one, and
        `known` is the same unless one of them has halted it."""
        kind, fault = name.partition(":")[0], self._faults[name]
        seed = 0
        if self._witness is not None:  # A recorded fault needs random numbers of its own.
            seed = self._random.getrandbits(32) if step is None or step.seed is None else step.seed
            fault.random = Random(seed)
        at_s = self._now_s()
        self.in_force.append(kind)
        self._note(kind, None, None)
        system = cast("System", WithKnownLeader(self._system, known))
        begin = fault.begin if step is None else partial(fault.repeat, targets=step.targets)
        whom = await self._inject(name, begin, system)
        self._note(kind, whom, None)
        self.in_force[-1] = described(kind, whom)
        if self._witness is not None:
            number = (step and step.number) or len(self.injections) + len(self._begun) + 1
            injection = Injection(number, name, whom, leader, at_s, at_s, seed)
            self._begun[name] = injection, self._witness.now_ns()

    def _now_s(self) -> float:
        return 0 if self._witness is None else round(self._witness.now_ns() / 1e9, 3)

    async def _last(self, fault_set: FaultSet) -> None:
        """Wait until the faults are due to end. After a late failover, the new leader gets as much
        time again, to accept writes that the former one does not know."""
        began, leaders = trio.current_time(), self._leaders
        await trio.sleep(fault_set.lasts_s)
        if leaders is not None and fault_set.awaits_failover:
            if leaders.expects_failover:
                with trio.move_on_at(began + FAILOVER_S_MAX):
                    await leaders.failed_over.wait()
            await trio.sleep_until(began + AIMED_FAILOVERS * (leaders.failover_s or 0))

    def _halted(self) -> set[int]:
        return {node for name in self._begun for node in self._faults[name].halted()}

    def _halts_all(self) -> bool:
        """Return whether the current faults keep every node from running.

        They do not if they include `restart`, which resumes paused nodes, or `replace`, which
        starts one.
        """
        starts = not self._begun.keys().isdisjoint(("restart", "replace"))
        return self._halted() >= set(self._system.nodes) and not starts

    async def _go_on(self, name: str) -> None:
        fault = self._faults[name]
        while True:
            await trio.sleep(fault.changes_s)
            await self._inject(name, fault.change, self._system)

    async def _heal(self) -> None:
        if not self.in_force:
            return
        with trio.CancelScope(shield=True):
            # The order matters. Writes are counted and faults are observed while the faults are
            # still in force. The faults end even if observing fails. Evidence is collected last,
            # because some faults, such as `pause-kill`, only finish their work when they end.
            if self._leaders is not None:
                self._leaders.heal_begins()
            writes, self._writes = self._writes(), int
            begun, self._begun = self._begun, {}
            heal_s = self._now_s()
            self.injections += (replace(each, heal_s=heal_s) for each, _ in begun.values())
            try:
                for name in begun:
                    await self._step(
                        f"call to observe {name}", self._faults[name].observe, self._system
                    )
            finally:
                await self._end_faults()
            for name, (injection, began_ns) in begun.items():
                assert self._witness is not None
                fault = self._faults[name]
                evidence = await self._step(f"call to observe {name}", fault.evidence, self._system)
                evidence = despite_writes(evidence, writes if fault.halted() else 0)
                self._witness.saw(name, injection.targets, began_ns, evidence)

    async def _end_faults(self) -> None:
        try:
            self._note(HEAL, None, await self._ended())
        finally:
            await self._undo()
        self._note(HEAL, "done", None)

    async def _undo(self) -> None:
        """End every fault, and heal the nodes, even if a step fails. Raise the first failure."""
        steps: dict[str, Callable[[], object]] = {
            f"call to end {name}": partial(fault.end, self._system)
            for name, fault in self._faults.items()
        }
        errors = []
        for what, call in (steps | {"heal()": self._system.heal}).items():
            try:
                await self._step(what, call, heals=True)
            except Exception as error:
                errors.append(error)
                self._doubt(self.in_force, failure(what, error))
        if errors:
            raise errors[0]
        self.in_force.clear()

    async def _ended(self) -> list[tuple[int, str]] | None:
        return await self._step("ended()", self._system.ended) or None
