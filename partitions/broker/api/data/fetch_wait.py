"""The long poll of Fetch and ShareFetch, which waits for enough bytes, an error or the timeout."""

from collections.abc import Callable, Iterable, Sized
from typing import Protocol

from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.context import CancellablePending, RequestContext, guarded
from partitions.broker.api.framework.leader_confirmation import confirm
from partitions.broker.api.framework.services import Partitions
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.readers.pool import ReadPool
from raftlog.seams import Reactor

TARGET_BYTES = 512
"""The measured memory of a long poll for each partition: its `FetchTarget`, its change callback,
and the lists that hold them."""


type Result[A] = tuple[list[A], int, bool]
"""The outcome of one read: each partition's result `A`, the bytes that count towards `min_bytes`,
and whether an error forces an immediate response."""


class LongRead[A](Protocol):
    """A read that waits for I/O or for its turn in the event loop (`fetch_plan.Reading`)."""

    def start(self, min_bytes: int, address: str, done: Callable[[Result[A]], None]) -> None: ...
    def hurry(self) -> None: ...
    def look_again(self) -> None: ...
    def cancel(self) -> None: ...


class Plan[A, R](Protocol):
    """A resolved Fetch or ShareFetch, whose partitions a long poll reads repeatedly."""

    @property
    def targets(self) -> Sized:
        """The partitions to read. The long poll estimates its memory from their number."""

    def watch(self, changed: Callable[[], None]) -> Iterable[Callable[[], None]]:
        """Call `changed` once, when a partition may have new records or another result.

        Return the functions that cancel the watches.
        """

    def refresh(self) -> None:
        """Look up the leaders and check the permissions again, as both may have changed."""

    def doubtful(self, now_us: int) -> list[Replica]:
        """Return the leader replicas that have not heard from a majority lately.

        They may have been deposed, so their leadership must be confirmed before the response.
        """

    def refuse(self, groups: set[int]) -> None:
        """Fail the partitions of these Raft groups, whose leadership no majority has confirmed."""

    def read(self) -> Result[A] | LongRead[A]:
        """Return the results of all partitions, or a `LongRead` if some have to wait."""

    def body(self, answers: list[A]) -> R:
        """Build the response from the partitions' results."""


class PollServices(Protocol):
    """The parts of the broker that a long poll uses."""

    @property
    def reactor(self) -> Reactor: ...
    @property
    def partitions(self) -> Partitions: ...
    @property
    def readers(self) -> ReadPool: ...
    @property
    def response_budget(self) -> ByteBudget: ...
    @property
    def poll_budget(self) -> ByteBudget: ...


class FetchWait[A, R](CancellablePending[R]):
    """The pending response of a Fetch or ShareFetch that waits for records.

    It watches all requested partitions, and after a change reads them again at the end of the event
    loop's iteration. Its memory counts against `poll_budget`, the broker's limit for all long
    polls. The caller must check that limit first, as `fetch.handle` does, because the constructor
    does not.
    """

    __slots__ = (
        "_address",
        "_context",
        "_expired",
        "_held",
        "_is_confirming",
        "_is_outdated",
        "_min_bytes",
        "_plan",
        "_reading",
        "_scheduled",
        "_services",
        "_timer",
        "_watches",
    )

    def __init__(
        self,
        services: PollServices,
        context: RequestContext,
        plan: Plan[A, R],
        min_bytes: int,
        until_us: int,
        address: str,
        *,
        watches: bool = True,
    ) -> None:
        """Wait for `min_bytes`, at most until `until_us`, and charge the memory to `address`.

        With `watches=False`, new records do not wake the poll, so it reads only at `until_us`.
        """
        super().__init__()
        self._context = context
        self._address = address
        self._held = TARGET_BYTES * len(plan.targets)
        services.poll_budget.take(self._held, address)
        self._services = services
        self._plan = plan
        self._min_bytes = min_bytes
        self._scheduled = self._expired = self._is_confirming = False
        self._reading: LongRead[A] | None = None
        self._is_outdated = False
        """Whether a partition changed while `_reading` waited. If that read brings too few bytes,
        another follows."""
        self._watches: list[Callable[[], None]] = []
        self._timer = services.reactor.call_at(until_us, self._expire)
        if watches:
            self._watch()

    def cancel(self) -> None:
        """End the long poll without a response, because the client has disconnected."""
        self.done = True
        self._release()

    def _watch(self) -> None:
        changed = self.check
        self._watches += self._plan.watch(changed)
        budget = self._services.response_budget
        if budget.available(self._address) <= 0:
            self._watches.append(budget.watch(changed, self._address))

    def _unwatch(self) -> None:
        for forget in self._watches:
            forget()
        self._watches.clear()

    def check(self) -> None:
        """Schedule a read for the end of this iteration of the event loop."""
        if not self._scheduled and not self.done:
            self._scheduled = True
            self._services.reactor.call_soon(self._read_again)

    def check_in_turn(self) -> None:
        """Schedule a read for a later iteration, behind the large reads that are already queued."""
        self._scheduled = True
        self._services.readers.budget.later(self._read_again)

    def _read_again(self) -> None:
        self._scheduled = False
        if not self.done:
            self._read_when_sure()

    def _read_when_sure(self) -> None:
        """Read the partitions, after a majority has confirmed or denied any doubtful leadership.

        An unexpected exception closes the client's connection; it is caught here rather than by the
        wrapper `guarded`, to save a call.
        """
        if self._is_confirming:
            return
        services = self._services
        try:
            doubtful = self._plan.doubtful(services.reactor.now_us())
            if doubtful:
                self._is_confirming = True
                confirmed = guarded(self._context, self._confirmed)
                confirm(services.reactor, services.partitions, doubtful, confirmed)
            else:
                self._read()
        except Exception as error:
            self._context.on_fault(self._context.api_key, error)

    def _confirmed(self, lost: set[int]) -> None:
        self._is_confirming = False
        if not self.done:
            self._plan.refuse(lost)
            self._read()

    def _read(self) -> None:
        if self._reading is not None:
            self._is_outdated = True
            self._watch_again()
            self._reading.look_again()
            return
        self._plan.refresh()
        found = self._plan.read()
        if isinstance(found, tuple):
            self._answer_if_enough(found)
        else:
            self._watch_again()
            self.follow(found)

    def follow(self, reading: LongRead[A]) -> None:
        """Wait for a read that could not finish at once, and respond if it brings enough bytes."""
        self._reading = reading
        reading.start(
            1 if self._expired else self._min_bytes, self._address, self._answer_if_enough
        )

    def _answer_if_enough(self, found: Result[A]) -> None:
        self._reading = None
        answers, total, failed = found
        if failed or total >= self._min_bytes or self._expired:
            self._finish(answers)
            return
        self._watch_again()
        if self._is_outdated:
            self._is_outdated = False
            self.check()

    def _watch_again(self) -> None:
        self._unwatch()
        self._watch()

    def _expire(self) -> None:
        self._expired = True
        if self._reading is not None:
            guarded(self._context, self._reading.hurry)()
        elif not self.done and not self._scheduled:
            self._read_when_sure()

    def _finish(self, answers: list[A]) -> None:
        self._release()
        self.resolve(self._plan.body(answers))

    def _release(self) -> None:
        self._unwatch()
        self._timer.cancel()
        reading, self._reading = self._reading, None
        if reading is not None:
            reading.cancel()
        held, self._held = self._held, 0
        self._services.poll_budget.release(held, self._address)
