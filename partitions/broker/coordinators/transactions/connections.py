"""Recognizes an EndTxn request that may belong to an earlier transaction of its producer.

Without KIP-890, all transactions of a producer share one epoch. If an EndTxn is delayed, the client
gives up its connection, repeats the request on another, and goes on. The delayed request would then
end the next transaction.

It cannot have come on the connection that the open transaction uses, where requests keep their
order, nor on one that was opened after that transaction began. Any other connection is closed. A
live client repeats its request on a new one, which the sender of a stale copy does not.
"""

from typing import Final, NamedTuple


class RequestConnection(NamedTuple):
    """The connection on which a request has arrived."""

    id: int
    opened_us: int


_NO_CONNECTION: Final = -1


class TransactionConnections:
    """Knows, for each open transaction of one coordinator, which connections may end it."""

    def __init__(self, now_us: int) -> None:
        self._inherited = (_NO_CONNECTION, now_us)
        """Stands for the transactions that began at an earlier coordinator."""
        self._open: dict[str, tuple[int, int]] = {}
        """By transactional id: the connection that has last added a partition, and when."""

    def added(self, name: str, connection: RequestConnection | None, now_us: int) -> None:
        """Note that partitions were added to a transaction: by the client on `connection`, or
        else by their leader."""
        if connection is None:
            self._open.setdefault(name, (_NO_CONNECTION, now_us))
        else:
            self._open[name] = (connection.id, now_us)

    def ended(self, name: str) -> None:
        self._open.pop(name, None)

    def may_end(self, name: str, connection: RequestConnection) -> bool:
        """Return whether an EndTxn on `connection` was surely sent for the open transaction."""
        own, since_us = self._open.get(name, self._inherited)
        return connection.id == own or connection.opened_us >= since_us
