"""Applies the rule of `partitions.broker.replicas.producer_connections` to the batches and group
offsets of producers without KIP-890."""

from collections.abc import Hashable

from partitions.broker.api.framework.context import RequestContext
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.producer_connections import RequestConnection


def admits_write(
    replica: Replica,
    context: RequestContext,
    producer_id: int,
    epoch: int,
    write: Hashable,
    now_us: int,
    content: Hashable = None,
) -> bool:
    """Return whether a write belongs to the open transaction. If not, it must get a retriable
    error, and its repetition must have an equal `write`.

    With `content`, the client is not refused while its connections work (`admits_on_trust`).
    """
    connection = RequestConnection(context.connection_id, context.connected_us)
    known_epoch = replica.epoch_of(producer_id)
    if epoch < known_epoch:
        return True  # The append fences it.
    if epoch > known_epoch:  # No transaction of this epoch has ended here.
        replica.connections.used(producer_id, connection, now_us)
        return True
    if content is None:
        return replica.connections.admits(producer_id, connection, write, now_us)
    return replica.connections.admits_on_trust(producer_id, connection, write, content, now_us)
