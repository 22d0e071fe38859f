"""Batches that wait until the coordinator of their transaction has admitted them.

These are the first batches of a transaction in a partition, and those sent right after them. The
coordinator is asked once for all of them in a request. It adds the partitions to the transaction if
the producer follows KIP-890. Older producers have added them before, which it checks.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from partitions.api.transactions.errors import shown
from partitions.coordinators.runtime.open_changes import Producer
from partitions.coordinators.transactions.admission import TransactionAdmission
from partitions.errors import ErrorCode, KafkaError
from partitions.records import BatchHeader
from partitions.replicas.interface import Replica

ADDS_VERSION = 12
"""First version of Produce that adds partitions to transactions."""
ABORTABLE_VERSION = 11
"""First version of Produce with TRANSACTION_ABORTABLE."""
_RETRIED = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
)

Continue = Callable[[ErrorCode], None]


class _Waiting:
    """A waiting batch."""

    __slots__ = ("_go_on", "_has_own_epoch", "_last_batch", "error", "header", "replica")

    def __init__(
        self, replica: Replica, header: BatchHeader, has_own_epoch: bool, go_on: Continue
    ) -> None:
        """`has_own_epoch`: has the transaction an epoch of its own (KIP-890)?"""
        self.replica = replica
        self.header = header
        self.error: ErrorCode | None = None
        """The coordinator's answer."""
        self._last_batch = replica.last_batch_of(header.producer_id)
        self._has_own_epoch = has_own_epoch
        self._go_on = go_on

    def decide(self, error: ErrorCode) -> None:
        """The coordinator has answered. If the transaction has ended here meanwhile, the answer was
        about that one. Its epoch shows that too if each transaction has its own: then a marker of
        the same epoch is of the transaction before."""
        producer_id, epoch = self.header.producer_id, self.header.producer_epoch
        ended = self.replica.last_batch_of(producer_id) != self._last_batch
        if error is ErrorCode.NONE and ended and not self._has_own_epoch:
            if not self.replica.in_transaction(producer_id, epoch):
                error = ErrorCode.INVALID_TXN_STATE
        self._go_on(error)


class WaitingBatches:
    """All waiting batches of a broker. Those of a producer in one partition keep their order, and
    its next ones wait, too."""

    def __init__(self) -> None:
        self._queues: dict[tuple[int, int], deque[_Waiting]] = {}
        """By Raft group and producer id."""

    def __len__(self) -> int:
        return len(self._queues)

    def may_write(self, replica: Replica, header: BatchHeader) -> bool:
        """Need this batch of a transaction not wait?"""
        return (
            replica.in_transaction(header.producer_id, header.producer_epoch)
            and (replica.group, header.producer_id) not in self._queues
        )

    def add(self, waiting: _Waiting) -> None:
        """A batch waits until `answered`."""
        key = waiting.replica.group, waiting.header.producer_id
        self._queues.setdefault(key, deque()).append(waiting)

    def answered(self, waiting: _Waiting, error: ErrorCode) -> None:
        """The coordinator's answer for a batch. It counts when the batches before it have one."""
        waiting.error = error
        key = waiting.replica.group, waiting.header.producer_id
        queue = self._queues[key]
        while queue and (first_error := queue[0].error) is not None:
            first = queue.popleft()
            if not queue:
                del self._queues[key]
            first.decide(first_error)


class TransactionalBatches:
    """The waiting batches of one request."""

    __slots__ = ("_admission", "_all", "_producer", "_transactional_id", "_version", "_waiting")

    def __init__(
        self,
        admission: TransactionAdmission,
        all_waiting: WaitingBatches,
        transactional_id: str,
        version: int,
    ) -> None:
        self._admission = admission
        self._all = all_waiting
        self._transactional_id = transactional_id
        self._version = version
        self._producer: Producer | None = None
        self._waiting: list[_Waiting] = []

    def anew(self) -> TransactionalBatches:
        """For a batch of the same request that comes after `ask`."""
        return TransactionalBatches(
            self._admission, self._all, self._transactional_id, self._version
        )

    def check(self, header: BatchHeader) -> None:
        """Raise KafkaError if another batch of the request has another producer: clients do not do
        that, and each producer would need a question of its own."""
        producer = Producer(header.producer_id, header.producer_epoch)
        if self._producer is None:
            self._producer = producer
        elif self._producer != producer:
            raise KafkaError(
                ErrorCode.INVALID_PRODUCER_ID_MAPPING,
                f"producers {self._producer.id} and {producer.id} in a request of one transaction",
            )

    def check_first_sequence(self, replica: Replica, header: BatchHeader) -> None:
        """Raise KafkaError unless a new producer begins at 0, if each of its transactions has an
        epoch of its own: the batches before would be missing from the transaction."""
        is_later = self._version >= ADDS_VERSION and header.base_sequence != 0
        if is_later and not replica.knows_producer(header.producer_id):
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"producer {header.producer_id} starts at sequence {header.base_sequence}, not 0",
            )

    def add(self, replica: Replica, header: BatchHeader, go_on: Continue) -> None:
        """A batch waits: `go_on` gets the result after `ask`."""
        waiting = _Waiting(replica, header, self._version >= ADDS_VERSION, go_on)
        self._all.add(waiting)
        self._waiting.append(waiting)

    def ask(self) -> None:
        """Ask the coordinator about all of them."""
        if self._producer is None or not self._waiting:
            return
        # a partition may have thousands of batches in a request
        partitions = {(each.replica.topic, each.replica.partition) for each in self._waiting}
        adds = self._version >= ADDS_VERSION
        self._admission.ask(
            self._transactional_id,
            self._producer,
            sorted(partitions),
            adds=adds,
            done=self._answered,
        )

    def _answered(self, error: ErrorCode) -> None:
        if error in _RETRIED or (
            error is ErrorCode.CONCURRENT_TRANSACTIONS and self._version < ADDS_VERSION
        ):
            error = ErrorCode.NOT_ENOUGH_REPLICAS  # as in Kafka: producers repeat the request
        error = shown(error, self._version, ABORTABLE_VERSION)
        waiting, self._waiting = self._waiting, []  # they refer to the request, and have its bytes
        for each in waiting:
            self._all.answered(each, error)
