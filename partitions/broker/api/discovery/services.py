"""Defines what Metadata, FindCoordinator and the other discovery handlers may use of the broker."""

from dataclasses import dataclass, field

from partitions.broker.api.discovery.metadata_cache import MetadataCache
from partitions.broker.api.framework.coordinator_topic import CoordinatorTopics
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.api.framework.response_queue import ResponseQueue
from partitions.broker.api.framework.services import BaseServices, ControllerRequests, Partitions
from partitions.broker.api.framework.topic_creation import TopicCreation
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.broker.coordinators.transactions.coordinators import TransactionCoordinators


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscoveryServices(BaseServices):
    """What discovery handlers may use: the leaders, the coordinators and the creation of topics."""

    node_id: int
    cluster_id: str
    partitions: Partitions
    leadership: PartitionLeadership
    controller: ControllerRequests
    groups: GroupCoordinators
    transactions: TransactionCoordinators
    share_states: ShareStateCoordinators
    coordinator_topics: CoordinatorTopics
    auto_creation: TopicCreation
    metadata_cache: MetadataCache = field(default_factory=MetadataCache)
    metadata_queue: ResponseQueue = field(default_factory=ResponseQueue)

    def unfinished_topics(self) -> frozenset[str]:
        """Return the new topics that have no leaders yet, and are therefore reported as unknown.

        Kafka lists new topics with leaders from the start, and some clients give up on a partition
        without one.
        """
        return frozenset([*self.auto_creation.making, *self.controller.electing()])
