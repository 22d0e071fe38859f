"""Applies the rule of `partitions.broker.replicas.producer_connections` to the batches and group
offsets of producers without KIP-890."""

from collections.abc import Hashable

from crc32c import crc32c

from partitions.broker.api.framework.context import RequestContext
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.producer_connections import RequestConnection
from partitions.protocol.records import HEADER_BYTES, BatchHeader

_SEQUENCES = 2**31


def admits_write(
    replica: Replica,
    context: RequestContext,
    producer_id: int,
    epoch: int,
    write: Hashable,
    now_us: int,
) -> bool:
    """Return whether a write belongs to the open transaction. If not, it must get a retriable
    error, and its repetition must have an equal `write`."""
    connection = RequestConnection(context.connection_id, context.connected_us)
    known_epoch = replica.epoch_of(producer_id)
    if epoch == known_epoch:
        return replica.connections.admits(producer_id, connection, write, now_us)
    # No transaction of a later epoch has ended here, and the append fences an earlier one.
    if epoch > known_epoch:
        replica.connections.used(producer_id, connection, now_us)
    return True


def admits_on_trust(
    replica: Replica, context: RequestContext, batch: memoryview, header: BatchHeader, now_us: int
) -> bool:
    """Like `admits_write`, for the batch of a client that must not be refused while its connections
    work. Raises KafkaError if its transaction must abort."""
    producer_id, epoch, sequence = header.producer_id, header.producer_epoch, header.base_sequence

    def fingerprint() -> Hashable:
        """Leave out the header, in which KafkaJS gives a retry another timestamp."""
        return sequence, crc32c(batch[HEADER_BYTES:])

    if epoch == replica.epoch_of(producer_id):
        connection = RequestConnection(context.connection_id, context.connected_us)
        is_next = sequence == (replica.last_sequence_of(producer_id) + 1) % _SEQUENCES
        if replica.connections.believes(producer_id, connection, fingerprint, now_us, is_next):
            return True
    return admits_write(replica, context, producer_id, epoch, sequence, now_us)
