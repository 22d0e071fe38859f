"""The interface through which a delay topic reaches its target topic, on whichever broker that
is."""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from metadata.cluster.settings import TopicConfig
from partitions.broker.delays.index import WaitingRecord
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.errors import KafkaError


class DeliveryTarget(NamedTuple):
    """Describes the partition to which a delay topic's partition delivers its records."""

    group: int
    bytes_max: int
    """The partition that receives the delayed records accepts no batch larger than this."""
    extra_partitions: int
    """The target topic has this many more partitions than the delay topic."""


class NotAppended(KafkaError):
    """An attempt to deliver delayed records to their target topic has failed, and it is certain
    that this attempt has appended nothing and never will."""


class Targets(Protocol):
    """Gives delay topics access to the partitions of their target topics. Every wait has a
    timeout."""

    def feature_level(self) -> int:
        """Return the cluster's feature level."""

    def rules(self, delay_topic: PartitionReplica) -> TopicConfig:
        """Return the delay topic's settings, combined with the target's rules for valid records."""

    def find(self, delay_topic: PartitionReplica) -> DeliveryTarget:
        """Return the partition to deliver to, or raise KafkaError with advice for the operator."""

    def bytes_max(self, group: int) -> int:
        """Return the size of the largest batch that a delay topic may deliver to the partition with
        Raft group `group`, or raise KafkaError."""

    def is_deleted(self, group: int) -> bool:
        """Return whether the partition into which a delay topic delivers (Raft group `group`) is
        certainly deleted.

        The result is False if this broker's metadata may merely be too old to have the group.
        """

    async def screen(self, group: int, records: list[WaitingRecord]) -> dict[int, str]:
        """Validate due records against the rules of their target partition (Raft group `group`).
        Return, by offset, the reason for each record that it would refuse.

        Sizes are not checked. This may raise KafkaError.
        """

    def send(
        self,
        group: int,
        delay_topic_id: bytes,
        batches: Mapping[int, bytearray],
        time_ms: int,
        done: Callable[[int | KafkaError], None],
    ) -> None:
        """Deliver `batches`, keyed by sequence number, to the target partition (Raft group
        `group`). It only appends those with a higher number than the last one that it has from this
        delay topic.

        `done` gets the new last sequence number once it is committed, or an error. A call without
        batches also checks whether the target would accept any.
        """
