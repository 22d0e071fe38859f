"""Deliberate bugs in Kafka transactions."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.coordinators.transactions import transaction
from partitions.broker.coordinators.transactions.markers import MarkerSender
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.states.producers import ProducerTable


@mutant(fault=11)
def lose_a_marker(patch: Patch) -> None:
    """Plant a bug: the coordinator sends no commit or abort marker to the last partition of a
    transaction."""
    send = MarkerSender.send

    def most(self: MarkerSender, end: Any, partitions: Any, *then: Any) -> None:
        send(self, end, sorted(partitions)[:-1], *then)

    patch.setattr(MarkerSender, "send", most)


@mutant(fault=12)
def keep_the_epoch(patch: Patch) -> None:
    """Plant a bug: a new producer with the same transactional id keeps the epoch, so the old one is
    not fenced."""
    begin, fence = transaction.begin_producer, transaction.fence

    def begin_again(known: Any, *producer: Any) -> Any:
        begun = begin(known, *producer)
        return begun if known is None else begun._replace(epoch=known.epoch)

    def abort(known: Any, *how: Any) -> Any:
        return fence(known, *how)._replace(epoch=known.epoch, version=0)

    patch.setattr(transaction, "begin_producer", begin_again)
    patch.setattr(transaction, "fence", abort)


@mutant(fault=12)
def take_reused_sequences_for_retries(patch: Patch) -> None:
    """Plant a bug: a batch is acknowledged as the duplicate of an aborted one."""
    patch.setattr(ProducerTable, "was_used", lambda self, header, below: False)


@mutant(fault=13)
def ignore_the_last_stable_offset(patch: Patch) -> None:
    """Plant a bug: consumers with `read_committed` also get records of open transactions."""
    end = property(lambda replica: replica.high_watermark)
    patch.setattr(PartitionReplica, "last_stable_offset", end)


@mutant(fault=13)
def serve_aborted_records(patch: Patch) -> None:
    """Plant a bug: Fetch responses list no aborted transactions, so `read_committed` consumers get
    their records."""
    patch.setattr(PartitionReplica, "aborted_transactions", lambda self, offset, batches: ())
