"""Applies the rule of `partitions.broker.replicas.producer_connections` to EndTxn.

A transaction's connection is the one that has last added a partition. If an EndTxn is not current,
its connection is closed, and a live client repeats the request on a new one.

KafkaJS repeats no EndTxn. That matters when its transaction began at another coordinator, and
commits on an old connection to this one. But a client sends EndTxn only to a broker that it takes
for the coordinator. So a connection cannot hold a delayed copy if it has been in ordinary use since
this broker last had that role, unless the client had missed the change all that time. KafkaJS looks
the coordinator up for each request, and librdkafka and aiokafka have separate connections for
coordinators, which are never in ordinary use.
"""

from partitions.broker.coordinators.transactions.transaction import Transaction
from partitions.broker.replicas.producer_connections import ProducerConnections, RequestConnection

NEVER = -1


class TransactionConnections:
    """Knows which connections may end the open transactions of one partition of
    `__transaction_state`. It outlives the coordinators, since the role may return to this broker
    during a transaction."""

    def __init__(self) -> None:
        self._connections = ProducerConnections(0)
        self._resigned_us = NEVER

    def elected(self, now_us: int) -> None:
        self._connections.distrust_unknown(now_us)

    def resigned(self, now_us: int) -> None:
        self._resigned_us = now_us

    def added(
        self, transaction: Transaction, connection: RequestConnection | None, now_us: int
    ) -> None:
        """Note that partitions were added to a transaction: by the client on `connection`, or
        else by their leader."""
        if connection is not None:
            self._connections.used(_key(transaction), connection, now_us)
        elif _key(transaction) not in self._connections:
            self._connections.distrust(_key(transaction), now_us)

    def ended(self, transaction: Transaction) -> None:
        self._connections.forget(_key(transaction))

    def may_end(
        self, transaction: Transaction, connection: RequestConnection, in_use_us: int
    ) -> bool:
        """Return whether an EndTxn on `connection` was sent for this open transaction.

        `in_use_us` is when the connection was last in ordinary use, or NEVER if that is not to
        count.
        """
        if self._connections.is_current(_key(transaction), connection):
            return True
        return _key(transaction) not in self._connections and in_use_us > self._resigned_us


def _key(transaction: Transaction) -> tuple[int, int]:
    return transaction.producer_id, transaction.started_ms
