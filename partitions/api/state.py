"""State that request handlers keep between requests."""

from __future__ import annotations

from collections.abc import Callable

from partitions.api.admin.store_quorum import StoreView
from partitions.api.data.fetch_sessions import FetchSessions
from partitions.api.data.refused_batches import RefusedBatches
from partitions.api.data.transactional_batches import WaitingBatches
from partitions.api.discovery.metadata_cache import MetadataCache
from partitions.api.framework.coordinator_topic import (
    offsets_topic,
    share_state_topic,
    transactions_topic,
)
from partitions.api.framework.topic_creation import TopicCreation
from partitions.api.share_groups.sessions import ShareSessions
from partitions.api.streams_groups.internal_topics import StreamsTopics
from raftlog.engine.pacing.write_back import Backlog
from raftlog.types import ReplicaId


class HandlerState:
    """The state of one broker, over all connections."""

    def __init__(self) -> None:
        self.refused_batches = RefusedBatches()
        """Recently refused batches of idempotent producers."""
        self.waiting_batches = WaitingBatches()
        self.fetch_sessions = FetchSessions()
        self.share_sessions = ShareSessions()
        self.metadata_cache = MetadataCache()
        """Encoded Metadata responses."""
        self.has_ended: Callable[[ReplicaId], bool] = lambda replica: True
        """Is it known that the process of a broker that is not connected has ended?"""
        self.has_controller: Callable[[], bool] = lambda: True
        self.disk_backlog = Backlog()
        """Produce requests are not read while the disk is behind."""
        self.store_view: Callable[[], StoreView | None] = lambda: None
        self.auto_creation = TopicCreation("cannot create a topic that clients request")
        self.streams_topics = StreamsTopics()
        """Creates topics that streams applications need."""
        self.offsets_topic = offsets_topic()
        self.transactions_topic = transactions_topic()
        self.share_state_topic = share_state_topic()
