"""What a delay topic needs of its target, on whichever broker that is."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from metadata.settings import TopicConfig
from partitions.delays.index import WaitingRecord
from partitions.errors import KafkaError
from partitions.replicas.replica import PartitionReplica


class DeliveryTarget(NamedTuple):
    """A partition to which records can be sent."""

    group: int
    bytes_max: int
    """It takes no larger batch."""
    extra_partitions: int
    """Its topic has so many partitions more than the delay topic."""


class NotAppended(KafkaError):
    """It is certain that a call has appended nothing, and never will."""


class Targets(Protocol):
    """The targets' partitions. Every wait is bounded."""

    def feature_level(self) -> int:
        """Return the cluster's feature level."""

    def rules(self, delay_topic: PartitionReplica) -> TopicConfig:
        """Return the delay topic's settings, with the target's rules for records added."""

    def find(self, delay_topic: PartitionReplica) -> DeliveryTarget:
        """Raises KafkaError with a reason that tells an operator what to do."""

    def bytes_max(self, group: int) -> int:
        """Return the size of the largest batch. Raises KafkaError."""

    def is_deleted(self, group: int) -> bool:
        """This is False if the broker's metadata may only be too old to have the group."""

    async def screen(self, group: int, records: list[WaitingRecord]) -> dict[int, str]:
        """Find the records that the target refuses, their size aside. Returns the reasons by
        offset, and raises KafkaError."""

    def send(
        self,
        group: int,
        delay_topic_id: bytes,
        batches: Mapping[int, bytearray],
        time_ms: int,
        done: Callable[[int | KafkaError], None],
    ) -> None:
        """Append those batches whose numbers are above the target's last sequence number, and give
        `done` the new one when it is committed. Without batches, this also finds out whether the
        target would take any."""
