"""Runs one client's operations in a real or simulated test: while faults are injected, then until
the system has recovered, and finally to read all data back."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Hashable
from math import inf
from random import Random
from typing import Any, Final

from jepsen.checkers.answers import shown
from jepsen.checkers.expectations import UNDECLARED, Expects, expects_of
from jepsen.clients.client import AsyncClient, Failed, Unknown, Unsuitable
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from jepsen.workloads.bases import ReadsAll
from jepsen.workloads.workload import Invocation, Workload

RECOVERY_S: Final = 40.0
"""If a client still cannot write this many seconds after all faults have ended, the system under
test is reported as stuck."""
RETRY_S: Final = 0.05
READER_SHARE: Final = 0.25
"""The rate of a client that only reads, relative to that of the others."""
READER_WAKES_S: Final = 0.25
"""A reader's rests can be long, so it looks this often whether the run has ended."""
DRAWS_MAX: Final = 100
"""A client that should only write asks the workload this often for an operation that writes."""
LAST_S: Final = 60.0
"""The final reads after the heal must finish within this many seconds. A long run of a
`ReadsAll` has many, so each of those gets this long."""


class Awaited:
    """Tracks which operations must still succeed after all faults have ended, to show that the
    system under test has recovered. The clients keep working until they have."""

    def __init__(self, expects: Expects, quiet_keys: Collection[Hashable] = ()) -> None:
        """`quiet_keys` are those that the workload no longer writes. It may add to them later."""
        self._expects = expects
        self._quiet_keys = quiet_keys
        self._keys: set[Hashable] = set(expects.keys)
        self._needs = list(expects.needs.values())
        self._failed: set[str] = set()
        self._back: set[str] = set()
        self.has_writes = False

    def is_write(self, f: str, value: Any) -> bool:
        """Return whether the operation `f` with this value counts as a write. If the workload
        declares no write operations and none has been seen yet, every operation counts."""
        is_known = self.has_writes or (self._expects is not UNDECLARED and self._expects.writes)
        return bool(self._expects.written(f, value)) or not is_known

    def may_be_last(self, f: str, value: Any) -> bool:
        """Return whether a success of the operation `f` with this value shows that the system
        accepts writes again after its faults, so that the client may stop. Reads and setup
        operations, such as joining a group, do not show that."""
        is_setup = f in self._expects.setup and self._expects is not UNDECLARED
        return self.is_write(f, value) and not is_setup

    def note(self, op: Op, wanted: Invocation, *, is_healed: bool) -> None:
        """Record that the invocation `wanted` has completed as `op`. A success is only taken as a
        sign of recovery if all faults have ended (`is_healed`)."""
        expects, keys = self._expects, self._expects.written(*wanted)
        self.has_writes |= bool(keys)
        if op.type == OK:
            self._needs = [holds for holds in self._needs if not (holds(op) and is_healed)]
            if is_healed:
                self._keys.difference_update(keys)
                self._back.add(op.f)
        elif expects is UNDECLARED or op.f in expects.writes or op.f in expects.reads:
            self._failed.add(op.f)

    def is_over(self) -> bool:
        """Return whether the system under test has proved that it works again after all faults
        ended.

        Since then, a write must have succeeded on each key that the workload still writes, and so
        must each kind of read or write that has ever failed. The workload's own conditions, such as
        that a consumer got a record, must have been met too.
        """
        is_written = self._keys.issubset(self._quiet_keys)
        return is_written and not self._needs and self._failed <= self._back


class RunContext(ABC):
    """The state that all workers of a run share: the workload, the clock and the history."""

    def __init__(self, workload: Workload, rate: float, note: Callable[[Op], object]) -> None:
        """Set up the shared state of a test. `rate` is the operations per second of one client, if
        each completed immediately. `note` is called with each new operation of the history."""
        self.workload = workload
        self.rate = rate
        self.healed = False
        """True once all nodes are up and no more faults will come."""
        self.recovery_s = RECOVERY_S
        self.client_grace_s = inf
        """After the last heal, a client is replaced if it fails again this many seconds after its
        first failure: its connection may be dead although the system is back. Single failures are
        normal, and replacing a client for each would keep a group rebalancing. Simulations keep
        their clients, which are under test themselves."""
        self.expects = expects_of(workload)
        self.awaited = Awaited(self.expects, getattr(workload, "quiet_keys", ()))
        self._invoked: dict[int | str, Invocation] = {}
        self._note = note
        self._processes = 0

    @abstractmethod
    def now_ns(self) -> int:
        """Return the nanoseconds since the beginning of the history."""

    @abstractmethod
    async def pause(self, seconds: float) -> None:
        """Sleep on the run's clock, which is virtual in a simulation."""

    async def rest(self, seconds: float) -> None:
        """Sleep between two operations of a client."""
        await self.pause(seconds)

    def only_writes(self, process: int) -> bool:
        """Return whether the process should leave out its reads for now."""
        return False

    @abstractmethod
    def new_client(self, number: int) -> AsyncClient:
        """Create the client for the worker (one of the test's concurrent loops) with this number.
        It is called again whenever that worker's client has to be replaced."""

    def new_process(self) -> int:
        """Allocate the next process number. In a history, a process is one client until it is
        replaced."""
        self._processes += 1
        return self._processes - 1

    def record(self, kind: str, process: int | str, wanted: Invocation, error: Any = None) -> None:
        """Append a line to the history."""
        op = Op(kind, process, *wanted, self.now_ns(), error)
        self._note(op)
        if kind == INVOKE:
            self._invoked[process] = wanted
        elif process != NEMESIS:
            self.awaited.note(op, self._invoked.pop(process, wanted), is_healed=self.healed)
            self.workload.ended(op)


class ClientWorker:
    """Runs the operations of one client, and replaces the client when an outcome is unknown, or
    when it keeps failing after the last heal."""

    def __init__(self, context: RunContext, number: int, random: Random) -> None:
        self._context = context
        self._number = number
        self._random = random
        self._begin()

    def _begin(self) -> None:
        self._process = self._context.new_process()
        self._client = self._context.new_client(self._number)
        self._keep_until_ns = inf

    async def work(self) -> bool:
        """Run the workload's operations until all faults have ended and the system serves again.

        Return False if the system does not recover within the test's recovery time limit.
        """
        context = self._context
        await self.work_while(lambda: not context.healed)
        give_up_ns = context.now_ns() + context.recovery_s * 1e9
        while context.now_ns() < give_up_ns:
            wanted = self._next()
            if (
                await self._do(wanted)
                and context.awaited.may_be_last(*wanted)
                and context.awaited.is_over()
            ):
                return True
            await context.pause(RETRY_S)
        return False

    async def work_while(self, goes_on: Callable[[], bool]) -> None:
        """Run the workload's operations as long as `goes_on` returns true."""
        context = self._context
        while goes_on():
            await self._do(self._next())
            await context.rest(self._random.expovariate(context.rate))

    async def only_read(self, next_read: Callable[[int, Random], Invocation | None]) -> None:
        """Run the operations of a workload's `next_read` until all faults have ended."""
        context = self._context
        while not context.healed:
            if (returned := next_read(self._process, self._random)) is not None:
                await self._do(_invocation("next_read", returned))
            left_s = self._random.expovariate(context.rate * READER_SHARE)
            while left_s > 0 and not context.healed:
                await context.pause(min(left_s, READER_WAKES_S))
                left_s -= READER_WAKES_S

    async def read_all(self) -> None:
        """Run the workload's final reads, which fetch all data after the faults have ended. If they
        take too long, record the next read as invoked but never completed, and give up."""
        context = self._context
        count = len(context.workload.final_reads()) if isinstance(context.workload, ReadsAll) else 0
        renewals = 2 * count  # A client may have to make each read, and to repeat it.
        give_up_ns = context.now_ns() + LAST_S * 1e9
        while (returned := context.workload.last(self._process)) is not None:
            wanted = _invocation("last", returned)
            if context.now_ns() >= give_up_ns:
                context.record(INVOKE, self._process, wanted)
                return
            if await self._do(wanted):
                self._keep_until_ns = inf  # A new client would have to read everything again.
                if renewals:
                    renewals -= 1
                    give_up_ns = context.now_ns() + LAST_S * 1e9
            else:
                await context.pause(RETRY_S)

    def _next(self) -> Invocation:
        context = self._context
        for _ in range(DRAWS_MAX):
            wanted = _invocation("next", context.workload.next(self._process, self._random))
            if not context.only_writes(self._process) or context.awaited.is_write(*wanted):
                break
        return wanted

    async def _do(self, wanted: Invocation) -> bool:
        """Execute an operation and record it. Returns True if it succeeded."""
        context, process = self._context, self._process
        f, value = wanted
        context.record(INVOKE, process, wanted)
        try:
            result = await self._client.invoke(f, value)
        except Failed as error:
            context.record(FAIL, process, wanted, str(error))
            if context.healed:
                until_ns = context.now_ns() + context.client_grace_s * 1e9
                self._keep_until_ns = min(self._keep_until_ns, until_ns)
            if context.now_ns() >= self._keep_until_ns:
                await self._client.close()
                self._begin()
        except Unknown as error:
            known = value if error.value is None else error.value
            context.record(INFO, process, (f, known), str(error))
            # The operation may still take effect, and a process has only one operation open at a
            # time. So a new process with a new client takes over.
            await self._client.close()
            self._begin()
        else:
            context.record(OK, process, (f, result))
            return True
        return False

    async def aclose(self) -> None:
        """Close the client."""
        await self._client.close()


def _invocation(method: str, returned: Any) -> Invocation:
    """Validate the operation that the workload's method named `method` has returned. Raise
    Unsuitable unless it is a pair of a name and a value."""
    match returned:
        case f, value:
            return f, value
    said = "which is not a pair of a name and a value, such as ('read', None)"
    raise Unsuitable(f"the workload's {method}() returned {shown(returned)}, {said}")
