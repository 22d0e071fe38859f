"""Finds the brokers whose clocks differ from the others'.

    clock  [the cluster's time, if known]  ->  milliseconds since 1970

A leader judges timestamps, retention and delays by its own clock. The controller asks all brokers
for theirs, and tells them the median, which 0.13.0 ignores.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from statistics import median_high
from typing import Any, Final

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.protocol.health_causes import HealthCause, HealthWarning
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import Int, Items
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

OPERATION: Final = "clock"
LOOK_US: Final = 5_000_000
ANSWER_US: Final = 2_000_000
"""A later answer is ignored, so that a slow link or a pause is not taken for a wrong clock."""
SKEW_MS_MAX: Final = 60_000


class ClockWatch:
    """Tells other brokers this one's time, and compares theirs."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        brokers: Callable[[], Collection[int]],
        on_cluster_time: Callable[[int], None],
    ) -> None:
        """`brokers()` returns those to compare: none, unless this broker is the controller."""
        self._reactor = reactor
        self._rpc = rpc
        self._brokers = brokers
        self._on_cluster_time = on_cluster_time
        self._task = PeriodicTask(reactor, "clocks", self._look)
        self._clocks_ms: dict[int, int] = {}
        """Each broker's time, minus our monotonic time."""
        rpc.serve(OPERATION, Items(Int(0), high=1), self._tell)

    def start(self) -> None:
        """Schedule the next comparison."""
        self._task.after(LOOK_US)

    def warnings(self) -> Iterator[HealthWarning]:
        """Warn about the clocks that differed at the last comparison."""
        return of_clocks(self._clocks_ms)

    def _tell(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        if arguments:
            self._on_cluster_time(arguments[0])
        on_answer(RpcAnswer(self._reactor.wall_ms()))

    def _look(self) -> None:
        self.start()
        nodes = self._brokers()
        self._clocks_ms = {node: ms for node, ms in self._clocks_ms.items() if node in nodes}
        median = []
        if self._clocks_ms:
            median = [median_high(self._clocks_ms.values()) + self._reactor.now_us() // 1000]
        for node in nodes:
            answered = self._task.later(partial(self._answered, node, self._reactor.now_us()))
            self._rpc.call(node, OPERATION, median, answered, ANSWER_US, Int(0))

    def _answered(self, node: int, asked_us: int, answer: RpcAnswer) -> None:
        self._clocks_ms.pop(node, None)
        if answer.error is None and self._reactor.now_us() - asked_us <= ANSWER_US:
            self._clocks_ms[node] = answer.value - self._reactor.now_us() // 1000


def of_clocks(clocks_ms: Mapping[int, int]) -> Iterator[HealthWarning]:
    """Warn about each clock with which no majority agrees. Of two that differ, both are named."""
    for node, own in sorted(clocks_ms.items()):
        skews = sorted([own - ms for ms in clocks_ms.values() if abs(own - ms) > SKEW_MS_MAX])
        if 2 * len(skews) >= len(clocks_ms):
            skew = skews[len(skews) // 2]
            yield HealthWarning(
                HealthCause.CLOCK_SKEW,
                f"broker {node}: its clock is {abs(skew) / 60_000:,.0f} min "
                f"{'ahead of' if skew > 0 else 'behind'} that of other brokers, so it may refuse "
                "records, or delete them at the wrong time; check NTP",
            )
