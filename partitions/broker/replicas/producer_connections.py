"""Recognizes a Produce, TxnOffsetCommit or EndTxn that may belong to an earlier transaction.

Without KIP-890, all transactions of a producer share one epoch. If a request is delayed, the client
gives up its connection, repeats the request on another or aborts, and goes on. The delayed request
would then act on the next transaction.

Requests keep their order on a connection. So a request is *current* if it comes on the connection
that the producer has used last, or on one that was opened since. Whenever the producer may have
left a request behind unnoticed, only connections that are opened afterwards count: when it aborts,
and when this broker becomes the leader.

Any other request is refused, such that a live client sends it again. The sender of a delayed copy
does not. A write gets a retriable error, and its repetition shows that the connection is alive.
For EndTxn, see `partitions.broker.coordinators.transactions.connections`.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, NamedTuple

from partitions.protocol.errors import ErrorCode, KafkaError

PRODUCERS_MAX: Final = 10_000
"""As many as a partition's table of idempotent producers has."""
IDLE_US: Final = 24 * 3600 * 1_000_000
"""A producer that is silent for this long makes way for a new one."""
IN_FLIGHT_MAX: Final = 5
"""Clients have at most this many requests in flight on a connection."""
REFUSALS_MAX: Final = 16
"""For one producer, on all its connections."""
_NO_CONNECTION: Final = -1


class RequestConnection(NamedTuple):
    """The connection on which a request has arrived."""

    id: int
    opened_us: int


@dataclass(slots=True)
class _Producer:
    connection: int
    since_us: int
    """Other connections are current if they were opened at this time or later."""
    seen_us: int
    refused: tuple[tuple[int, Hashable], ...] = ()
    """The writes whose repetition is awaited, each with its connection."""
    believed: tuple[Hashable, ...] = ()
    """The fingerprints of the last batches on `connection`, while that is only believed."""


class ProducerConnections:
    """Knows on which connections the requests of each producer of one partition are current."""

    __slots__ = ("_producers", "_since_us")

    def __init__(self, now_us: int) -> None:
        self._producers: OrderedDict[Hashable, _Producer] = OrderedDict()
        """The least recently seen come first."""
        self._since_us = now_us
        """Stands for the producers that are not in the table."""

    def __len__(self) -> int:
        return len(self._producers)

    def __contains__(self, producer: Hashable) -> bool:
        return producer in self._producers

    def is_current(self, producer: Hashable, connection: RequestConnection) -> bool:
        """Return whether a request on `connection` was surely sent for the open transaction."""
        known = self._producers.get(producer)
        if known is None:
            return connection.opened_us >= self._since_us
        return connection.id == known.connection or connection.opened_us >= known.since_us

    def used(self, producer: Hashable, connection: RequestConnection, now_us: int) -> None:
        """Note that the producer is alive on `connection`, and so has given up all others."""
        self._put(producer, _Producer(connection.id, now_us, now_us))

    def distrust(self, producer: Hashable, now_us: int) -> None:
        """Note that the producer may have left requests on any connection that is open now."""
        self._put(producer, _Producer(_NO_CONNECTION, now_us, now_us))

    def distrust_unknown(self, now_us: int) -> None:
        """Note the same of all producers that are not in the table."""
        self._since_us = max(self._since_us, now_us)

    def forget(self, producer: Hashable) -> None:
        self._producers.pop(producer, None)

    def ended(self, producer: Hashable, now_us: int, *, commits: bool) -> None:
        """Note a transaction's marker. Before a commit, all writes were answered."""
        if not commits:
            self.distrust(producer, now_us)
        elif (known := self._producers.get(producer)) is not None:
            known.believed = ()

    def admits(
        self, producer: Hashable, connection: RequestConnection, write: Hashable, now_us: int
    ) -> bool:
        """Return whether a write is current. If not, its repetition on this connection is."""
        known, refusal = self._find(producer, now_us), (connection.id, write)
        if connection.id == known.connection:
            return True
        if self.is_current(producer, connection) or refusal in known.refused:
            self.used(producer, connection, now_us)
            return True
        known.refused = (*known.refused[1 - REFUSALS_MAX :], refusal)
        return False

    def believes(
        self,
        producer: Hashable,
        connection: RequestConnection,
        fingerprint: Callable[[], Hashable],
        now_us: int,
        is_next: bool,
    ) -> bool:
        """Return whether a batch passes without `admits`, because its client must not be refused
        while its connections work. Only a batch that `is_next` in sequence can be appended.

        The first connection that appends after an abort or a failover is believed. If it was a dead
        one, the live client follows on another, with other records under the same sequence
        numbers: raise KafkaError then.
        """
        known = self._find(producer, now_us)
        is_first = known.connection == _NO_CONNECTION and not self.is_current(producer, connection)
        if is_first or (known.believed and known.connection == connection.id):
            if is_next:
                known.connection = connection.id
                known.believed = (*known.believed[1 - IN_FLIGHT_MAX :], fingerprint())
            return True
        if not known.believed or is_next:
            return False
        repeated = fingerprint()
        if repeated not in known.believed:
            raise KafkaError(
                ErrorCode.UNKNOWN_PRODUCER_ID,
                "the transaction may have got a delayed batch of an aborted one: abort it",
            )
        return repeated != known.believed[-1]  # The batches after it are still to be compared.

    def _find(self, producer: Hashable, now_us: int) -> _Producer:
        known = self._producers.get(producer)
        if known is None:
            known = _Producer(_NO_CONNECTION, self._since_us, now_us)
            self._put(producer, known)
        else:
            known.seen_us = now_us
            self._producers.move_to_end(producer)
        return known

    def _put(self, producer: Hashable, known: _Producer) -> None:
        self._producers[producer] = known
        self._producers.move_to_end(producer)
        oldest = next(iter(self._producers.values()))
        if len(self._producers) > PRODUCERS_MAX or known.seen_us - oldest.seen_us > IDLE_US:
            self._producers.popitem(last=False)
            self.distrust_unknown(oldest.since_us)
