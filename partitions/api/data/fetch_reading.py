"""The records of one response to a Fetch, read in turns and without waiting for the disk.

Usually all partitions are read at once. Otherwise those that have to wait get an empty answer
first, so the response can be sent at any time. Each is looked up again before it is read: it may
have moved, or be deleted. Records that are there already are committed, and stay valid.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any

from partitions.api.framework.services import Services
from partitions.replicas.offline import read_error
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.seams import Timer

if TYPE_CHECKING:
    from partitions.api.data.fetch_plan import FetchPlan

PATIENCE_US = 50_000
"""A response that has enough waits so long for its other partitions. Their reads go on."""

Result = tuple[list[Any], int, bool]
"""(answer per target, bytes of records, is there an error)."""


class Reading:
    """The rest of `FetchPlan.read`. Its records count against the budget of responses."""

    def __init__(self, services: Services, plan: FetchPlan, result: Result) -> None:
        self._services = services
        self._plan = plan
        self._answers, self._total, self._failed = result
        self._left: deque[int] = deque()
        """Targets that wait for a turn."""
        self._waiting: dict[int, int] = {}
        """Targets that wait for the disk, with the bytes that they may bring."""
        self._skipped: list[int] = []
        """Targets that are on the disk too, while enough others wait."""
        self._held = 0
        self._min_bytes = 1
        self._address = ""
        self._has_turn = False
        self._timer: Timer | None = None
        self._done: Callable[[Result | Exception], None] | None = None

    def postpone(self, targets: Iterable[tuple[int, WouldBlock | None]]) -> None:
        """These wait for the disk, or else for a turn."""
        for at, blocked in targets:
            if blocked is None:
                self._left.append(at)
                continue
            room = self._plan.max_bytes - self._total - sum(self._waiting.values())
            if self._waiting and (room <= 0 or self._services.readers.is_crowded):
                self._skipped.append(at)
            else:
                self._wait(at, blocked, self._plan.end_of(at))

    def start(
        self, min_bytes: int, address: str, done: Callable[[Result | Exception], None]
    ) -> None:
        """Call `done` when all is read, or soon after there are `min_bytes`."""
        self._min_bytes, self._address, self._done = min_bytes, address, done
        self._go_on()

    def hurry(self) -> None:
        """The time of the poll is over: any record is enough."""
        self._min_bytes = 1
        self._go_on()

    def look_again(self) -> None:
        """Partitions that had no records may have some now."""
        busy = {*self._left, *self._waiting, *self._skipped}
        for at, answer in enumerate(self._answers):
            if not len(answer.records) and at not in busy:
                self._left.append(at)
        self._go_on()

    def cancel(self) -> None:
        """`done` is not called any more."""
        self._done, self._answers = None, []
        if self._timer is not None:
            self._timer.cancel()
        held, self._held = self._held, 0
        self._services.response_budget.release(held, self._address)

    def _wait(self, at: int, blocked: WouldBlock, end: int) -> None:
        """`end` stays as it is, or the read might never catch up with a partition that grows."""
        self._waiting[at] = self._plan.targets[at].max_bytes
        blocked.wait(partial(self._step, self._read_again, at, end))

    def _step(self, step: Callable[..., None], *arguments: object) -> None:
        if self._done is None:
            return
        try:
            step(*arguments)
        except Exception as error:
            self._end(error)
        else:
            self._go_on()

    def _read_again(self, at: int, end: int, error: ReadFailed | None) -> None:
        del self._waiting[at]
        if error is not None:
            self._put(at, self._plan.failed(self._plan.targets[at], read_error(error)))
            return
        try:
            self._put(at, self._plan.read_again(at, self._total, self._held, end))
        except WouldBlock as blocked:
            self._wait(at, blocked, end)

    def _take_turn(self) -> None:
        self._has_turn = False
        while self._left and not self._services.readers.turns.is_over:
            at = self._left.popleft()
            try:
                self._put(at, self._plan.read_again(at, self._total, self._held))
            except WouldBlock as blocked:
                self.postpone([(at, blocked)])

    def _put(self, at: int, answer: Any) -> None:
        self._answers[at] = answer
        self._total += len(answer.records)
        self._failed = self._failed or self._plan.is_urgent(at, answer)

    def _go_on(self) -> None:
        services = self._services
        services.response_budget.take(self._total - self._held, self._address)
        self._held = self._total
        has_enough = self._failed or self._total >= self._min_bytes
        if not (has_enough or self._waiting):
            self._left += self._skipped
            self._skipped.clear()
        if self._left:
            if not self._has_turn:
                self._has_turn = True
                services.readers.turns.later(partial(self._step, self._take_turn))
        elif not self._waiting:
            self._end()
            return
        if has_enough and self._timer is None:
            self._timer = services.reactor.call_at(
                services.reactor.now_us() + PATIENCE_US, self._end
            )

    def _end(self, error: Exception | None = None) -> None:
        done, result = self._done, (self._answers, self._total, self._failed)
        if done is not None:
            self.cancel()
            done(error or result)
