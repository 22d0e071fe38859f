"""The state of one transactional id, and its transitions as pure functions that return the next
state.

Each transition raises KafkaError for a request that does not fit the state. Producers get epochs
only up to 32766, because the coordinator needs one more to fence a producer. When the epochs are
used up, the id gets a new producer id.
"""

from enum import IntEnum
from typing import NamedTuple

from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.only_reads import only_reads

TopicPartition = tuple[str, int]
LAST_EPOCH = 32766
"""Producers get epochs up to this one. The next and last 16-bit value is reserved for fencing."""
NONE = -1
BUMPS_EPOCH = 2
"""From this transaction version on (KIP-890), the end of every transaction raises the producer's
epoch."""
COORDINATORS_MAX = 16
"""A producer epoch that has had more coordinators counts as one whose coordinators are unknown."""


class TransactionStatus(IntEnum):
    """The states of a transaction, with the numbers that Kafka stores."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5

    @property
    @only_reads
    def label(self) -> str:
        """Return Kafka's name for the status, such as PrepareCommit."""
        return self.name.title().replace("_", "")


class Transaction(NamedTuple):
    """The stored state of a transactional id: its producer, and its current or last transaction."""

    producer_id: int
    epoch: int
    timeout_ms: int
    """The coordinator aborts a transaction that is open for longer than this, the producer's
    transaction.timeout.ms."""
    status: TransactionStatus = TransactionStatus.EMPTY
    partitions: frozenset[TopicPartition] = frozenset()
    updated_ms: int = NONE
    started_ms: int = NONE
    previous_producer_id: int = NONE
    next_producer_id: int = NONE
    """If the producer epoch has reached its maximum, the transactional id switches to this new
    producer id once the current transaction's markers are written. Otherwise this is -1."""
    version: int = 0
    """The transaction.version (KIP-890) with which the last transaction ended. From 2 on, ending a
    transaction raises the producer epoch."""
    last_epoch: int = NONE
    """The epoch in the InitProducerId request that led to the current one, or -1. It is stored so
    that even the next coordinator recognizes a retry of that request."""
    coordinators: frozenset[int] = frozenset()
    """The brokers that have served this producer epoch, and so may hold a delayed EndTxn of it
    (`connections`). Empty if they are unknown, as in the records of releases before 0.14.0."""
    number: int = 0
    """Counts the transactions since InitProducerId. The markers carry it, for backups."""

    def may_have_had_coordinator(self, node: int) -> bool:
        return not self.coordinators or node in self.coordinators

    @property
    def is_ending(self) -> bool:
        """Return whether the transaction is decided, but its markers may not all be written yet."""
        return self.status in (TransactionStatus.PREPARE_COMMIT, TransactionStatus.PREPARE_ABORT)

    @property
    def is_complete(self) -> bool:
        """Return whether the last transaction has its marker in all of its partitions."""
        return self.status in (TransactionStatus.COMPLETE_COMMIT, TransactionStatus.COMPLETE_ABORT)

    @property
    def commits(self) -> bool:
        """Return whether the last transaction was decided as a commit, with or without all its
        markers."""
        return self.status in (TransactionStatus.PREPARE_COMMIT, TransactionStatus.COMPLETE_COMMIT)


def needs_producer_id(known: Transaction | None) -> bool:
    """Return whether the transactional id needs a newly allocated producer id, because it is
    unknown (`known` is None) or its producer epoch has reached the maximum."""
    return known is None or known.epoch >= LAST_EPOCH


def begin_producer(
    known: Transaction | None, timeout_ms: int, expected: Producer, fresh_id: int, now_ms: int
) -> Transaction:
    """Return the state after InitProducerId, with a new epoch that fences earlier producers.

    `expected` is the client's previous producer id and epoch, if it continues after an error
    (KIP-360). `fresh_id` is a new producer id if `needs_producer_id` is true.

    - If `expected` is absent or is the current producer, the client gets the next epoch.
    - If the epoch was already raised for this client, which has not learned that (its response was
      lost, or its transaction timed out), it gets the current epoch. If that is the reserved epoch
      32767, it gets a new producer id instead.
    - Any other client gets PRODUCER_FENCED.
    """
    if known is None:
        return Transaction(fresh_id, 0, timeout_ms, updated_ms=now_ms)
    if expected.id != NONE and expected != (known.producer_id, known.epoch):
        if not _had_last_epoch(known, expected):
            raise _fenced(known, expected)
        if known.status is TransactionStatus.EMPTY and known.timeout_ms == timeout_ms:
            return known
        if known.epoch <= LAST_EPOCH:
            return Transaction(
                known.producer_id,
                known.epoch,
                timeout_ms,
                updated_ms=now_ms,
                previous_producer_id=known.previous_producer_id,
                last_epoch=expected.epoch,
            )
    if needs_producer_id(known):
        return Transaction(
            fresh_id,
            0,
            timeout_ms,
            updated_ms=now_ms,
            previous_producer_id=known.producer_id,
            last_epoch=expected.epoch,
        )
    return Transaction(
        known.producer_id,
        known.epoch + 1,
        timeout_ms,
        updated_ms=now_ms,
        previous_producer_id=known.previous_producer_id,
        last_epoch=expected.epoch,
    )


def _had_last_epoch(known: Transaction, producer: Producer) -> bool:
    """Return whether `producer` is still the rightful owner of the transactional id, although it is
    one epoch behind.

    That happens if the response with its new epoch was lost, or if the coordinator raised the epoch
    to abort its timed-out transaction, and no other producer instance has started since.
    """
    if _ended_with_new_epoch(known, producer):
        return True
    is_own = producer.id in (known.producer_id, known.previous_producer_id)
    return is_own and producer.epoch == known.last_epoch != NONE


def _ended_with_new_epoch(known: Transaction, producer: Producer) -> bool:
    """Return whether `producer` is the id and epoch that ran the last completed transaction, and
    the epoch was raised only because that transaction ended (KIP-890)."""
    if not known.is_complete or known.version < BUMPS_EPOCH:
        return False
    if producer.epoch == LAST_EPOCH and known.epoch == 0:
        return producer.id == known.previous_producer_id
    return producer == (known.producer_id, known.epoch - 1)


def check_producer(known: Transaction | None, producer: Producer) -> Transaction:
    """Return `known` if `producer` is the transactional id's current producer, or else raise
    KafkaError.

    Epoch 32767 is never accepted from a client, because the coordinator uses it only to fence a
    producer that has epoch 32766.
    """
    if known is None or known.producer_id != producer.id:
        raise KafkaError(
            ErrorCode.INVALID_PRODUCER_ID_MAPPING,
            f"producer {producer.id} does not belong to this transactional id",
        )
    if known.epoch != producer.epoch or known.epoch > LAST_EPOCH:
        raise _fenced(known, producer)
    return known


def _fenced(known: Transaction, producer: Producer) -> KafkaError:
    return KafkaError(
        ErrorCode.PRODUCER_FENCED,
        f"producer {known.producer_id} has epoch {known.epoch} now, the request is of producer "
        f"{producer.id} with epoch {producer.epoch}: another one uses the transactional id",
    )


def add_partitions(
    known: Transaction | None,
    producer: Producer,
    partitions: frozenset[TopicPartition],
    now_ms: int,
) -> Transaction:
    """Add partitions to the open transaction, or begin one. Return `known` itself if nothing
    changes."""
    known = check_producer(known, producer)
    if known.status is not TransactionStatus.ONGOING:
        return known._replace(
            status=TransactionStatus.ONGOING,
            partitions=partitions,
            number=known.number + 1,
            started_ms=now_ms,
            updated_ms=now_ms,
        )
    if partitions <= known.partitions:
        return known
    return known._replace(partitions=known.partitions | partitions, updated_ms=now_ms)


def served_by(known: Transaction | None, changed: Transaction, node: int) -> Transaction:
    """Return `changed` with `node` among its coordinators, if a request has begun an epoch or added
    partitions. `known` is the state before that request."""
    if changed.status is TransactionStatus.EMPTY and changed is not known:
        return changed._replace(coordinators=frozenset([node]))
    if changed.status is not TransactionStatus.ONGOING or changed.may_have_had_coordinator(node):
        return changed
    if len(changed.coordinators) >= COORDINATORS_MAX:
        return changed._replace(coordinators=frozenset())
    return changed._replace(coordinators=changed.coordinators | {node})


def check_partitions(
    known: Transaction | None, producer: Producer, partitions: frozenset[TopicPartition]
) -> None:
    """Raise KafkaError unless these partitions are part of the producer's open transaction."""
    known = check_producer(known, producer)
    if known.status is not TransactionStatus.ONGOING or not partitions <= known.partitions:
        raise KafkaError(
            ErrorCode.TRANSACTION_ABORTABLE,
            "the partition is not part of an open transaction of this producer",
        )


def end(
    known: Transaction | None,
    producer: Producer,
    commits: bool,
    version: int,
    fresh_id: int,
    now_ms: int,
) -> Transaction:
    """Return the transactional id's state after an EndTxn request, or `known` itself if the request
    is a retry. `version` is the request's transaction version (KIP-890).

    If the transaction is Ongoing, it becomes PrepareCommit or PrepareAbort.

    If the request refers to the transaction that has just completed, it is a retry. It succeeds if
    it asks for the same outcome, and otherwise raises INVALID_TXN_STATE. From version 2 on, a
    commit of an aborted transaction raises PRODUCER_FENCED instead.

    If there is no transaction, the request raises INVALID_TXN_STATE. From version 2 on, an abort
    succeeds instead, and leads to CompleteAbort with the next epoch.
    """
    if known is not None and is_repeated(known, producer, version):
        if commits and not known.commits and version >= BUMPS_EPOCH:
            # A client repeats only what it sent, so it was the coordinator that aborted.
            raise _fenced(known, producer)
        if known.commits is not commits:
            text = f"the transaction has ended: the state is {known.status.label}"
            raise KafkaError(ErrorCode.INVALID_TXN_STATE, text)
        return known
    if known is not None and not commits and version >= BUMPS_EPOCH:
        if known.epoch > LAST_EPOCH and _ended_with_new_epoch(known, producer):
            # The coordinator has aborted it with the reserved epoch, so the client needs a new id.
            return finish(known._replace(next_producer_id=fresh_id), now_ms)
    known = check_producer(known, producer)
    if known.status is TransactionStatus.ONGOING:
        status = TransactionStatus.PREPARE_COMMIT if commits else TransactionStatus.PREPARE_ABORT
        return _with_next_epoch(known, version, fresh_id)._replace(
            status=status, version=version, updated_ms=now_ms
        )
    if commits or version < BUMPS_EPOCH:
        raise KafkaError(
            ErrorCode.INVALID_TXN_STATE,
            f"there is no transaction to end: the state is {known.status.label}",
        )
    # Such a client may have begun a transaction that has no partitions yet.
    empty = known._replace(
        status=TransactionStatus.PREPARE_ABORT, version=version, started_ms=now_ms
    )
    return finish(_with_next_epoch(empty, version, fresh_id), now_ms)


def is_repeated(known: Transaction, producer: Producer, version: int) -> bool:
    """Return whether an EndTxn request refers to the transaction that has completed last, and so is
    a retry."""
    if not known.is_complete or known.epoch > LAST_EPOCH:
        return False  # in the second case, the client must not go on with this epoch
    if version < BUMPS_EPOCH:
        return producer == (known.producer_id, known.epoch)
    return _ended_with_new_epoch(known, producer)


def _with_next_epoch(known: Transaction, version: int, fresh_id: int) -> Transaction:
    if version < BUMPS_EPOCH:
        return known
    next_id = fresh_id if needs_producer_id(known) else NONE
    return known._replace(
        epoch=known.epoch + 1, next_producer_id=next_id, last_epoch=NONE, coordinators=frozenset()
    )


def fence(known: Transaction, now_ms: int) -> Transaction:
    """Return the state in which the coordinator itself aborts the open transaction: PrepareAbort,
    with the producer epoch raised by one. That fences the producer until it obtains a valid epoch
    with InitProducerId."""
    return known._replace(
        epoch=known.epoch + 1,
        status=TransactionStatus.PREPARE_ABORT,
        version=BUMPS_EPOCH,
        updated_ms=now_ms,
        last_epoch=NONE,
    )


def finish(known: Transaction, now_ms: int) -> Transaction:
    """Return the state CompleteCommit or CompleteAbort for a transaction whose markers are all
    written. If its producer epoch had reached the maximum, also switch to the new producer id that
    was allocated when the transaction ended."""
    status = (
        TransactionStatus.COMPLETE_COMMIT if known.commits else TransactionStatus.COMPLETE_ABORT
    )
    known = known._replace(status=status, partitions=frozenset(), updated_ms=now_ms)
    if known.next_producer_id == NONE:
        return known
    return known._replace(
        producer_id=known.next_producer_id,
        epoch=0,
        previous_producer_id=known.producer_id,
        next_producer_id=NONE,
    )
