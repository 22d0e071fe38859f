"""Deliberate bugs like those that Jepsen has reported in other brokers with Kafka's protocol.

They measure the live workloads: `trials.REPORTED` runs each with the default faults.
"""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.transactions import transaction
from partitions.broker.coordinators.transactions.coordinator import TransactionCoordinator
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import split_batches
from raftlog.engine import Outcome


def _is_internal(replica: PartitionReplica) -> bool:
    """Return whether a coordinator reads this log. A bug there would show for another reason."""
    return replica.topic.startswith("__")


def _inherited_ends(patch: Patch) -> dict[PartitionReplica, int]:
    """Return a table that gets a replica's log end offset whenever it begins to lead."""
    leadership = PartitionReplica.leadership
    ends: dict[PartitionReplica, int] = {}

    def noting(self: PartitionReplica, state: Any) -> None:
        epoch = self.leader_epoch
        leadership(self, state)
        if self.leader_epoch != epoch and not _is_internal(self):
            ends[self] = self.end_offset

    patch.setattr(PartitionReplica, "leadership", noting)
    return ends


@mutant(fault=2)
def answer_failed_writes_with_offset_zero(patch: Patch) -> None:
    """Plant a bug: a write that its leader could not commit is acknowledged, with offset 0."""
    appended = PartitionReplica._appended

    def zero(self: PartitionReplica, outcome: Any, on_done: Any, result: Outcome) -> None:
        if result is not Outcome.DONE and not _is_internal(self):
            outcome, result = outcome._replace(base_offset=0), Outcome.DONE
        appended(self, outcome, on_done, result)

    patch.setattr(PartitionReplica, "_appended", zero)


@mutant()
def rewind_consumers_on_failover(patch: Patch) -> None:
    """Plant a bug: a new leader calls the first offset that a consumer asks for out of range, so
    that the consumer starts again from the beginning."""
    read, ends = PartitionReplica.read, _inherited_ends(patch)

    def refusing(self: PartitionReplica, offset: int, *limits: Any, **how: Any) -> Any:
        if offset and ends.pop(self, 0):
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, "the log is still being loaded")
        return read(self, offset, *limits, **how)

    patch.setattr(PartitionReplica, "read", refusing)


@mutant()
def drop_open_transactions_on_failover(patch: Patch) -> None:
    """Plant a bug: a new leader aborts its partition's part of each open transaction, and tells
    nobody. The rest of the transaction may still commit."""

    def abort_all(self: PartitionReplica) -> None:
        for producer_id in [] if _is_internal(self) else list(self.log.transactions.open):
            if state := self.log.producers.state(producer_id):
                end = TransactionEnd(producer_id, state.epoch, state.coordinator_epoch, False)
                self._write_marker(end, 1, None)

    patch.setattr(PartitionReplica, "_abort_rewound_transactions", abort_all)


@mutant(fault=11)
def forget_markers_on_failover(patch: Patch) -> None:
    """Plant a bug: a new coordinator takes the transactions that its predecessor has decided for
    complete, and does not send their markers."""
    activate = TransactionCoordinator._activate

    def forgetting(self: TransactionCoordinator) -> None:
        self._unfinished = [
            (name, each._replace(partitions=frozenset()) if each.is_ending else each)
            for name, each in self._unfinished
        ]
        activate(self)

    patch.setattr(TransactionCoordinator, "_activate", forgetting)


@mutant(fault=15)
def keep_offsets_of_an_earlier_term(patch: Patch) -> None:
    """Plant a bug: a broker that becomes a group's coordinator again goes on with the committed
    offsets that it had before, and so misses those that were committed elsewhere."""
    activate = GroupCoordinator._activate
    earlier: dict[Any, Any] = {}

    def returning(self: GroupCoordinator) -> None:
        groups = self._committed.groups
        for name, group in earlier.get(self._replica, {}).items():
            if name in groups:
                groups[name].offsets.update(group.offsets)
        earlier[self._replica] = groups
        activate(self)

    patch.setattr(GroupCoordinator, "_activate", returning)


@mutant()
def refuse_repeated_commits(patch: Patch) -> None:
    """Plant a bug: the retry of a commit that has succeeded gets INVALID_TXN_STATE."""
    is_repeated = transaction.is_repeated

    def only_aborts(known: Any, *request: Any) -> bool:
        return not known.commits and is_repeated(known, *request)

    patch.setattr(transaction, "is_repeated", only_aborts)


@mutant(fault=10)
def refuse_repeated_batches(patch: Patch) -> None:
    """Plant a bug: the retry of a stored batch gets OUT_OF_ORDER_SEQUENCE_NUMBER, instead of the
    offset of its first copy."""

    def refuse(self: PartitionReplica, *duplicate: Any) -> None:
        raise KafkaError(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, "the sequence is not the next")

    patch.setattr(PartitionReplica, "_answer_duplicate", refuse)


@mutant()
def hide_records_until_the_next_write(patch: Patch) -> None:
    """Plant a bug: a new leader serves the last batch that it has inherited only once the partition
    is written again."""
    read, ends = PartitionReplica.read, _inherited_ends(patch)

    def hiding(self: PartitionReplica, *where: Any, **how: Any) -> Any:
        records, end = read(self, *where, **how), self.end_offset
        if ends.get(self) != end:
            return records
        batches = split_batches(records)
        return b"".join(batch for header, batch in batches if header.next_offset < end)

    patch.setattr(PartitionReplica, "read", hiding)


@mutant()
def hide_records_at_the_fetch_limit(patch: Patch) -> None:
    """Plant a bug: if a partition has more records than a fetch may return, the response keeps to
    the limit by leaving out its first batch."""
    read = PartitionReplica.read

    def hiding(self: PartitionReplica, offset: int, max_bytes: int, *end: Any, **how: Any) -> Any:
        records = read(self, offset, max_bytes, *end, **how)
        if _is_internal(self) or len(read(self, offset, 2 * max_bytes, *end, **how)) <= max_bytes:
            return records
        return b"".join(batch for _, batch in split_batches(records)[1:]) or records

    patch.setattr(PartitionReplica, "read", hiding)
