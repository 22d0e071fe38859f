"""Applies the rule of `partitions.broker.replicas.producer_connections` to EndTxn.

A transaction's connection is the one that has last added a partition. If an EndTxn is not current,
its connection is closed, and a live client repeats the request on a new one.

KafkaJS repeats no EndTxn. That matters when its transaction began at another coordinator, and
commits on an old connection to this one. But a client sends EndTxn only to a broker that it takes
for the coordinator. So a connection in ordinary use is trusted in two cases:

- This broker has not had the role before: neither since its start, nor, by the stored
  `Transaction.coordinators`, in this producer's epoch.
- The client has looked its coordinator up on that connection since this broker last had the role.
  It sends EndTxn only after the answer, so it cannot have missed the move.

KafkaJS looks the coordinator up for each request, at any broker. librdkafka and aiokafka have
separate connections for coordinators, which are never in ordinary use.
"""

from collections import OrderedDict

from partitions.broker.coordinators.transactions.transaction import Transaction
from partitions.broker.replicas.producer_connections import ProducerConnections, RequestConnection

LOOKUPS_MAX = 1000
"""The last lookup is remembered for this many connections."""


class TransactionConnections:
    """Knows which connections may end the open transactions of one partition of
    `__transaction_state`. It outlives the coordinators, since the role may return to this broker
    during a transaction."""

    def __init__(self, node: int) -> None:
        self.node = node
        self._connections = ProducerConnections(0)
        self._has_role = False
        self._has_resigned = False
        self._lookups: OrderedDict[int, int] = OrderedDict()
        """By connection: the hash of the transactional id, which itself may be long."""

    def elected(self, now_us: int) -> None:
        self._has_role = True
        self._connections.distrust_unknown(now_us)

    def resigned(self) -> None:
        self._has_role, self._has_resigned = False, True
        self._lookups.clear()

    def looked_up(self, name: str, connection_id: int, coordinator: int) -> None:
        """Note the answer to a FindCoordinator. One that wrongly names this broker invites an
        EndTxn that the client will repeat elsewhere."""
        self._lookups.pop(connection_id, None)
        if coordinator != self.node or self._has_role:
            self._lookups[connection_id] = hash(name)
        if len(self._lookups) > LOOKUPS_MAX:
            self._lookups.popitem(last=False)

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
        self, name: str, transaction: Transaction, connection: RequestConnection, is_in_use: bool
    ) -> bool:
        """Return whether an EndTxn on `connection` was sent for this open transaction.

        `is_in_use` says that the connection is in ordinary use, and that this is to count.
        """
        if self._connections.is_current(_key(transaction), connection):
            return True
        if _key(transaction) in self._connections or not is_in_use:
            return False
        had_role = self._has_resigned or transaction.may_have_had_coordinator(self.node)
        return not had_role or self._lookups.get(connection.id) == hash(name)


def _key(transaction: Transaction) -> tuple[int, int]:
    return transaction.producer_id, transaction.started_ms
