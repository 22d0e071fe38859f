"""Holds back produced batches until the coordinator of their transaction has admitted them.

That concerns a transaction's first batch in a partition, and the batches sent right after it. The
coordinator is asked once for all of them in a request. If the producer follows KIP-890, the
coordinator adds the partitions to the transaction. An older producer has added them itself, and the
coordinator verifies that.
"""

from collections import deque
from collections.abc import Callable

from partitions.broker.api.transactions.errors import shown
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.transactions.admission import TransactionAdmission
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import BatchHeader

ADDS_VERSION = 12
"""From this version, Produce adds its partitions to the transaction implicitly (KIP-890)."""
ABORTABLE_VERSION = 11
"""From this version of Produce, clients know TRANSACTION_ABORTABLE."""
_RETRIED = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
)

Continue = Callable[[ErrorCode], None]


class _Waiting:
    """A batch held back until the coordinator confirms that its transaction has the partition."""

    __slots__ = ("_go_on", "_has_own_epoch", "_last_batch", "error", "header", "replica")

    def __init__(
        self, replica: Replica, header: BatchHeader, has_own_epoch: bool, go_on: Continue
    ) -> None:
        """`go_on` gets the coordinator's error code.

        `has_own_epoch` is true if the producer's epoch changes with every transaction (KIP-890).
        """
        self.replica = replica
        self.header = header
        self.error: ErrorCode | None = None
        """The coordinator's answer, NONE if the batch may be appended; None until it arrives."""
        self._last_batch = replica.last_batch_of(header.producer_id)
        self._has_own_epoch = has_own_epoch
        self._go_on = go_on

    def decide(self, error: ErrorCode) -> None:
        """Call the batch's callback with the transaction coordinator's answer `error`. Turn a
        success into INVALID_TXN_STATE if a commit or abort marker has ended the transaction in this
        partition meanwhile.

        The answer was then about the ended transaction, and appending the batch would open one that
        nobody ends. The check is unnecessary if each transaction has its own producer epoch
        (KIP-890): the epoch then shows that the batch is late, and a marker with the batch's epoch
        belongs to the previous transaction.
        """
        producer_id, epoch = self.header.producer_id, self.header.producer_epoch
        ended = self.replica.last_batch_of(producer_id) != self._last_batch
        if error is ErrorCode.NONE and ended and not self._has_own_epoch:
            if not self.replica.in_transaction(producer_id, epoch):
                error = ErrorCode.INVALID_TXN_STATE
        self._go_on(error)


class WaitingBatches:
    """All of a broker's batches that wait for a transaction coordinator.

    A producer's batches for one partition keep their order, so its later ones wait too.
    """

    def __init__(self) -> None:
        self._queues: dict[tuple[int, int], deque[_Waiting]] = {}
        """By Raft group and producer id, in order of arrival."""

    def __len__(self) -> int:
        return len(self._queues)

    def may_write(self, replica: Replica, header: BatchHeader) -> bool:
        """Return whether the batch's transaction is open here, and no earlier batch waits."""
        return (
            replica.in_transaction(header.producer_id, header.producer_epoch)
            and (replica.group, header.producer_id) not in self._queues
        )

    def add(self, waiting: _Waiting) -> None:
        """Queue a batch that waits for the transaction coordinator. It is released once the
        coordinator has answered for it, and for all earlier batches of its producer and
        partition."""
        key = waiting.replica.group, waiting.header.producer_id
        self._queues.setdefault(key, deque()).append(waiting)

    def answered(self, waiting: _Waiting, error: ErrorCode) -> None:
        """Record the transaction coordinator's answer `error` for a waiting batch. Then pass on
        that producer's batches for the partition, in order, up to the first one that has no answer
        yet."""
        waiting.error = error
        key = waiting.replica.group, waiting.header.producer_id
        queue = self._queues[key]
        while queue and (first_error := queue[0].error) is not None:
            first = queue.popleft()
            if not queue:
                del self._queues[key]
            first.decide(first_error)


class TransactionalBatches:
    """The batches of one Produce request that need the coordinator, which is asked once for all.

    It must add their partitions to the transaction, or verify that they are part of it.
    """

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
        """Return a new, empty `TransactionalBatches` for the same Produce request.

        It is needed for a batch that had to wait for schema validation, and so missed this object's
        single call to the transaction coordinator.
        """
        return TransactionalBatches(
            self._admission, self._all, self._transactional_id, self._version
        )

    def check(self, header: BatchHeader) -> None:
        """Raise KafkaError if the request's batches have different producers. Clients never send
        that, and each producer would need its own call to the coordinator."""
        producer = Producer(header.producer_id, header.producer_epoch)
        if self._producer is None:
            self._producer = producer
        elif self._producer != producer:
            raise KafkaError(
                ErrorCode.INVALID_PRODUCER_ID_MAPPING,
                "the request's transactional batches must have one producer id and epoch, "
                f"but they come from producers {self._producer.id} and {producer.id}",
            )

    def check_first_sequence(self, header: BatchHeader) -> None:
        """Under KIP-890, raise KafkaError unless a producer that is new to the partition begins at
        sequence 0. Otherwise its earlier batches would be missing from the transaction."""
        if self._version >= ADDS_VERSION and header.base_sequence != 0:
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"producer {header.producer_id} starts at sequence {header.base_sequence}, not 0",
            )

    def add(self, replica: Replica, header: BatchHeader, go_on: Continue) -> None:
        """Queue a batch whose partition the transaction coordinator must confirm as part of the
        transaction. After `ask` has sent the question, `go_on` is called with the coordinator's
        error code."""
        waiting = _Waiting(replica, header, self._version >= ADDS_VERSION, go_on)
        self._all.add(waiting)
        self._waiting.append(waiting)

    def ask(self) -> None:
        """Ask the transaction coordinator, in one call, to add the partitions of all queued batches
        to the producer's transaction. For an older producer, which adds them itself, the
        coordinator only verifies that."""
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
