"""Collects the brokers' reports on their disks and replicas for the controller, which needs them to
place and move replicas.

    disk_report  null or an index of the metadata log  ->  `BrokerReport`

With null, a broker only reports its disk. With an index, it first waits until it has applied that
entry of the metadata log, and then also lists its replicas.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from metadata.cluster.decisions.space import Sizes
from metadata.cluster.reconciling.situation import BrokerReport, DiskState, LedPartition
from metadata.rpc import Rpc, RpcAnswer
from raftlog.cbor_schema import BOOL, Int, Items, Maybe, Struct, tuple_of

DISK_REPORT: Final = "disk_report"
TIMEOUT_US: Final = 2_000_000
LISTED_MAX: Final = 30_000
"""A broker's report to the controller has at most this many replicas in each of its lists (led,
offline and being copied), so that it fits in one network message."""
_NUMBER: Final = Int(0)
_NODES: Final = Items(_NUMBER, 256)
_DISK: Final = Struct(
    DiskState,
    tuple([(name, BOOL if name.startswith("is_") else _NUMBER) for name in DiskState._fields]),
)
_LED: Final = Struct(
    LedPartition,
    (("group", _NUMBER), ("size_bytes", _NUMBER), ("in_sync", _NODES), ("behind", _NODES)),
)
QUESTION: Final = Maybe(_NUMBER)
REPORT: Final = Struct(
    BrokerReport,
    (
        ("disk", _DISK),
        ("led", Items(_LED, LISTED_MAX)),
        ("offline", Items(_NUMBER, LISTED_MAX)),
        ("arriving", Items(tuple_of(group=_NUMBER, size_bytes=_NUMBER), LISTED_MAX)),
    ),
)


def collect(
    rpc: Rpc,
    nodes: Sequence[int],
    index: int | None,
    done: Callable[[dict[int, BrokerReport]], None],
) -> None:
    """Request reports from these brokers, and call `done` once all have responded or timed out.

    `done` gets the reports by node id. With an `index`, each broker also lists its replicas, once
    it has applied that entry.
    """
    answers: dict[int, RpcAnswer] = {}

    def answered(node: int, answer: RpcAnswer) -> None:
        answers[node] = answer
        if len(answers) == len(nodes):
            reports = {each: answers[each].value for each in nodes if answers[each].error is None}
            done(reports)

    if not nodes:
        done({})
    for node in nodes:
        rpc.call(node, DISK_REPORT, index, partial(answered, node), TIMEOUT_US, REPORT)


class KnownDisks:
    """Keeps the state of each broker's disk, as last reported to this controller."""

    def __init__(self, rpc: Rpc) -> None:
        self._rpc = rpc
        self._answering: Mapping[int, DiskState] = {}
        self.full = frozenset[int]()
        """The brokers with full disks, which get no new replicas. One that stops responding stays
        in the set."""

    def update(self, disks: Mapping[int, DiskState]) -> None:
        """Record the disks of the brokers that have responded to the latest request."""
        self._answering = disks
        self.full = self.full.difference(disks) | {node for node in disks if disks[node].is_full}

    def forget(self) -> None:
        """Drop all reports, because the controller has changed."""
        self._answering, self.full = {}, frozenset()

    def measure(
        self, destinations: Collection[int], index: int, done: Callable[[Sizes | None], None]
    ) -> None:
        """Collect the partitions' sizes and the brokers' free space, and pass them to `done`, so
        that the caller can check whether a reassignment to the brokers `destinations` fits on their
        disks.

        If every destination has room for all the data of the cluster, no check is needed: no broker
        is asked, and `done` gets None.
        """

        def reported(reports: Mapping[int, BrokerReport]) -> None:
            available = {
                node: report.disk.available_bytes() + sum(size for _, size in report.arriving)
                for node, report in reports.items()
                if not report.disk.is_deleting
            }
            led = [each for report in reports.values() for each in report.led]
            done(Sizes(available, {each.group: each.size_bytes for each in led}))

        disks = self._answering
        used = sum(disk.total - disk.free for disk in disks.values())
        if any(disks[node].available_bytes() < used for node in disks.keys() & destinations):
            collect(self._rpc, list(disks), index, reported)
        else:
            done(None)
