"""Sends the commit and abort markers of transactions to the partitions' leaders, and writes them
there.

Brokers use this internal RPC, which returns an error code for each partition of each transaction:

    end_transactions  [[producer id, epoch, coordinator epoch, commits, epoch is new,
                        [[topic, partition], ...]], ...]  ->  [[error, ...], ...]

From feature level 13 on, they use `end_numbered_transactions`, which has each transaction's number
before its partitions.

The markers of one iteration of the event loop go to a broker in one request. A failed marker is
retried when leaders change, or after a pause. So is an unanswered one whose partition has got
another leader. The sender stops when its coordinator is closed: the next coordinator sends all
markers again, and a partition recognizes a marker that it already has.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from metadata.cluster.feature_levels import NUMBERED_MARKERS
from metadata.cluster.image import MetadataImage
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.runtime.coordinators import CatchUp, Leaders
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.coordinators.transactions.transaction import TopicPartition
from partitions.broker.replicas.interface import AppendOutcome, Replica
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records.control import TRANSACTION_NUMBER_MAX
from raftlog.cbor_schema import BOOL, Int, Items, OneOf, Text, tuple_of
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor, Timer
from raftlog.time_slices import slices
from raftlog.types import ReplicaId

OPERATION = "end_transactions"
NUMBERED_OPERATION = "end_numbered_transactions"
TIMEOUT_US = 10_000_000
MARKERS_MAX = 10_000
"""One request to a broker carries at most this many markers."""
AGAIN_US = 500_000
"""If a transaction marker could not be written, it is sent again after this delay, or earlier if a
partition's leader changes."""
PARTITION = tuple_of(topic=Text(249), partition=Int(0))
_FIELDS: dict[str, Any] = {
    "producer_id": Int(0),
    "producer_epoch": Int(0),
    "coordinator_epoch": Int(0),
    "commits": BOOL,
    "epoch_is_new": BOOL,
}
_PARTITIONS = Items(PARTITION, low=1, high=MARKERS_MAX)
_END = tuple_of(**_FIELDS, partitions=_PARTITIONS)
_NUMBERED_END = tuple_of(**_FIELDS, number=Int(0, TRANSACTION_NUMBER_MAX), partitions=_PARTITIONS)
_ERRORS = Items(Items(OneOf(ErrorCode), high=MARKERS_MAX), high=MARKERS_MAX)
_WRITTEN = (ErrorCode.NONE, ErrorCode.INVALID_PRODUCER_EPOCH)
"""If a partition's leader returns either of these codes, the transaction marker need not be sent
again. INVALID_PRODUCER_EPOCH means that the partition has seen a newer producer epoch, so the
transaction has already ended there."""


Part = tuple["_Task", list[TopicPartition]]
"""An entry of a request to a broker: a transaction, and the partitions there that need its
marker."""


class _Task:
    """One transaction's marker, and the partitions that do not have it yet."""

    __slots__ = ("_done", "asked", "end", "is_wanted", "missing")

    def __init__(
        self,
        end: TransactionEnd,
        missing: set[TopicPartition],
        done: Callable[[], None],
        is_wanted: Callable[[], bool],
    ) -> None:
        self.end = end
        self.missing = missing
        self.asked: dict[TopicPartition, int] = {}
        """The broker to which each partition's marker was last sent."""
        self._done: Callable[[], None] | None = done
        self.is_wanted = is_wanted

    def finish(self) -> None:
        """Call the transaction coordinator's callback to report that this transaction's marker
        is written in all its partitions, unless the coordinator has closed. Further calls do
        nothing."""
        done, self._done = self._done, None
        if done is not None and self.is_wanted():
            done()


class MarkerSender:
    """Sends the markers of all coordinators on a broker, and retries until they are written."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        catch_up: CatchUp,
        leaders: Leaders,
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._catch_up = catch_up
        self._leaders = leaders
        self._tasks: dict[_Task, None] = {}
        """Transactions that still have markers to write."""
        self._fresh: list[_Task] = []
        self._failed: dict[int, _Task] = {}
        """Tasks that wait for the next retry, by their `id()`."""
        self._is_following = False
        self._timer: Timer | None = None
        self._unwatch: Callable[[], None] = lambda: None

    def send(
        self,
        end: TransactionEnd,
        partitions: Iterable[TopicPartition],
        done: Callable[[], None],
        is_wanted: Callable[[], bool],
    ) -> None:
        """Write the marker `end` to all partitions, and then call `done`. Give up without calling
        it once `is_wanted()` is false."""
        task = _Task(end, set(partitions), done, is_wanted)
        self._tasks[task] = None
        self._begin(task)
        self._follow_later()

    @property
    @only_reads
    def missing(self) -> int:
        """Return the number of markers that are not written yet."""
        return sum(len(task.missing) for task in self._tasks)

    def _finish(self, task: _Task) -> None:
        self._tasks.pop(task, None)
        task.finish()

    def _begin(self, task: _Task) -> None:
        self._fresh.append(task)
        if len(self._fresh) == 1:
            self._reactor.call_soon(self._flush)

    def _flush(self) -> None:
        fresh, self._fresh = self._fresh, []
        by_node: dict[int, list[Part]] = {}
        for task in fresh:
            if not task.is_wanted():
                self._tasks.pop(task, None)
                continue
            if not task.missing:
                self._finish(task)
            for node, partitions in self._by_leader(task).items():
                by_node.setdefault(node, []).append((task, partitions))
        for node, parts in by_node.items():
            for some in _requests(parts):
                self._ask(node, some)

    def _ask(self, node: int, parts: list[Part]) -> None:
        is_numbered = self._image().feature_level >= NUMBERED_MARKERS
        operation = NUMBERED_OPERATION if is_numbered else OPERATION
        ends = [
            [*(task.end if is_numbered else task.end[: len(_FIELDS)]), list(map(list, partitions))]
            for task, partitions in parts
        ]
        answered = partial(self._answered, parts)
        self._rpc.call(node, operation, ends, answered, TIMEOUT_US, answer=_ERRORS)

    def _by_leader(self, task: _Task) -> dict[int, list[TopicPartition]]:
        """Group the partitions that still need the marker by their leader's broker. Those without a
        known leader are retried later."""
        found: dict[int, list[TopicPartition]] = {}
        image = self._image()
        for partition in sorted(task.missing):
            topic = image.topic(partition[0])
            if topic is None or partition[1] >= len(topic.partitions):
                self._catch_up(partial(self._forget_deleted, task, partition))
                continue
            leader = self._leaders.leader(topic.partitions[partition[1]].group)
            if leader is None:
                self._again(task)
            else:
                task.asked[partition] = leader.node
                found.setdefault(leader.node, []).append(partition)
        return found

    def _follow_later(self) -> None:
        if self._tasks and not self._is_following:
            self._is_following = True
            self._reactor.call_at(self._reactor.now_us() + AGAIN_US, self._follow_leaders)

    def _follow_leaders(self) -> None:
        """Send markers again whose partitions have another leader than the one that was asked.

        A frozen broker is replaced long before the call to it times out, and a commit waits.
        """
        self._is_following = False
        for task in self._tasks:
            if any(self._has_moved(each, task.asked.get(each)) for each in task.missing):
                self._begin(task)
        self._follow_later()

    def _has_moved(self, partition: TopicPartition, asked: int | None) -> bool:
        topic = self._image().topic(partition[0])
        if asked is None or topic is None or partition[1] >= len(topic.partitions):
            return False
        leader = self._leaders.leader(topic.partitions[partition[1]].group)
        return leader is not None and leader.node != asked

    def _forget_deleted(self, task: _Task, partition: TopicPartition, sure: bool) -> None:
        """Handle a partition that needs a transaction marker but was missing from this broker's
        metadata. If it was deleted, it no longer needs the marker. In any case, schedule a retry of
        the transaction's remaining markers.

        The partition counts as deleted only if the metadata has caught up with the controller
        (`sure`). Otherwise it may just be new, and skipping it would leave the transaction open
        there.
        """
        topic = self._image().topic(partition[0])
        if sure and (topic is None or partition[1] >= len(topic.partitions)):
            task.missing.discard(partition)
        self._again(task)

    def _answered(self, parts: list[Part], answer: RpcAnswer) -> None:
        results = answer.value if answer.error is None else [()] * len(parts)
        for (task, partitions), errors in zip(parts, results, strict=False):
            for partition, error in zip(partitions, errors, strict=False):
                if error in _WRITTEN:
                    task.missing.discard(partition)
            if not task.missing:
                self._finish(task)
            elif task.missing.intersection(partitions):
                self._again(task)

    def _again(self, task: _Task) -> None:
        """Send a transaction's missing markers again after a pause, or as soon as a partition's
        leader changes."""
        self._failed[id(task)] = task
        if self._timer is None:
            self._timer = self._reactor.call_at(self._reactor.now_us() + AGAIN_US, self._repeat)
            self._unwatch = self._leaders.leader_changes.add(self._repeat)

    def _repeat(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._unwatch()
        failed, self._failed = self._failed, {}
        for task in failed.values():
            self._begin(task)


def _requests(parts: list[Part]) -> Iterator[list[Part]]:
    """Split the markers for one broker into requests with at most MARKERS_MAX partitions each."""
    request: list[Part] = []
    size = 0
    for task, partitions in parts:
        for some in slices(partitions, MARKERS_MAX):
            if size + len(some) > MARKERS_MAX:
                yield request
                request, size = [], 0
            request.append((task, some))
            size += len(some)
    yield request


class MarkerWriter:
    """Appends transaction markers to the partitions that this broker leads."""

    def __init__(
        self,
        image: Callable[[], MetadataImage],
        replica: Callable[[bytes, int], Replica | None],
        groups: GroupCoordinators,
    ) -> None:
        self._image = image
        self._replica = replica
        self._groups = groups

    def serve(self, rpc: Rpc) -> None:
        """Register the calls with which coordinators send their markers to this broker."""
        for operation, end in (OPERATION, _END), (NUMBERED_OPERATION, _NUMBERED_END):
            rpc.serve(operation, Items(end, low=1, high=MARKERS_MAX), self._serve)

    def _serve(self, sender: ReplicaId, ends: Any, on_answer: OnAnswer) -> None:
        results = [[int(ErrorCode.REQUEST_TIMED_OUT)] * len(partitions) for *_, partitions in ends]
        left = sum(map(len, results))

        def settled(row: list[int], at: int, error: ErrorCode) -> None:
            nonlocal left
            row[at] = int(error)
            left -= 1
            if not left:
                on_answer(RpcAnswer(results))

        for (*fields, partitions), row in zip(ends, results, strict=True):
            for at, partition in enumerate(partitions):
                self.write(partition, TransactionEnd(*fields), partial(settled, row, at))

    def write(self, partition: TopicPartition, end: TransactionEnd, done: Done) -> None:
        """Append one marker to a partition, and call `done` once with the outcome, immediately or
        later."""
        topic, number = partition
        try:
            # The group coordinator writes this marker, because it must also apply or discard the
            # transaction's offsets.
            if topic == CONSUMER_OFFSETS:
                self._groups.at(number).end_transaction(end, done)
                return
            found = self._image().topic(topic)
            if found is None or not 0 <= number < len(found.partitions):
                done(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                return
            replica = self._replica(found.topic_id, number)
            if replica is None:
                done(ErrorCode.NOT_LEADER_OR_FOLLOWER)
                return
            replica.end_transaction(end, partial(_written, done))
        except KafkaError as error:
            done(error.code)


def _written(done: Done, outcome: AppendOutcome) -> None:
    done(outcome.error)
