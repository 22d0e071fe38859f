"""Manages the transaction coordinators of one broker, and sums up their statistics."""

from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.runtime.coordinators import Coordinators
from partitions.broker.coordinators.transactions.connections import TransactionConnections
from partitions.broker.coordinators.transactions.coordinator import (
    Allocate,
    TransactionCoordinator,
    TransactionSettings,
    Unheard,
)
from partitions.broker.coordinators.transactions.markers import MarkerSender
from partitions.broker.coordinators.transactions.transaction import TransactionStatus
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import TRANSACTION_STATE
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor


class TransactionStatistics(NamedTuple):
    """The metrics of the transactions that this broker coordinates."""

    by_status: dict[TransactionStatus, int]
    """The number of transactional ids in each status."""
    timed_out: int
    """Transactions aborted for their timeout since the broker started."""
    markers_missing: int
    """Markers that decided transactions still have to write."""


class TransactionCoordinators(Coordinators[TransactionCoordinator]):
    """A coordinator for each partition of `__transaction_state` that the broker leads."""

    def __init__(
        self,
        node: int,
        reactor: Reactor,
        image: Callable[[], MetadataImage],
        settings: Callable[[], TransactionSettings],
        markers: MarkerSender,
        allocate: Allocate,
        unheard: Unheard,
        expiry_interval_us: int,
    ) -> None:
        """`expiry_interval_us` comes from
        `transaction.remove.expired.transaction.cleanup.interval.ms`."""
        super().__init__(TRANSACTION_STATE, reactor, image, expiry_interval_us)
        self._settings = settings
        self._markers = markers
        self._allocate = allocate
        self._unheard = unheard
        self._timed_out = 0
        self._connections = defaultdict[int, TransactionConnections](
            lambda: TransactionConnections(node)
        )
        """By partition."""

    @only_reads
    def find(self, name: str) -> TransactionCoordinator:
        """Return the active coordinator of a transactional id. Raise KafkaError if the id is empty,
        or its coordinator is not here or not ready."""
        if not name:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "transactional_id is empty")
        return super().find(name)

    def looked_up(self, partition: int, name: str, connection_id: int, coordinator: int) -> None:
        """Note which coordinator a client was told for its transactional id."""
        self._connections[partition].looked_up(name, connection_id, coordinator)

    def _make(self, replica: Replica) -> TransactionCoordinator:
        return TransactionCoordinator(
            replica,
            self._reactor,
            self._settings,
            self._markers,
            self._allocate,
            self._slices.later,
            self._count_timeout,
            self._unheard,
            self._connections[replica.partition],
        )

    def _count_timeout(self) -> None:
        self._timed_out += 1

    @only_reads
    def statistics(self) -> TransactionStatistics:
        """Return the current metrics, summed over this broker's active transaction coordinators."""
        counts = [coordinator.by_status for coordinator in self.by_state()[CoordinatorState.ACTIVE]]
        by_status = {status: sum(count[status] for count in counts) for status in TransactionStatus}
        return TransactionStatistics(by_status, self._timed_out, self._markers.missing)
