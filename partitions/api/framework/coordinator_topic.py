"""Creation of the internal topics of coordinators, at the first request for one."""

from __future__ import annotations

from collections.abc import Callable

from metadata.settings.topics import SEGMENT_BYTES_MIN
from partitions.api.framework.services import Services
from partitions.api.framework.topic_creation import TopicCreation, new_topic
from partitions.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE

KEEP_ALL = {"retention.ms": "-1", "retention.bytes": "-1"}
"""For brokers of earlier releases, which do not compact these topics."""
WAITING_MAX = 10_000


class CoordinatorTopic:
    """One of each kind per broker. Concurrent requests create the topic once."""

    def __init__(
        self, name: str, problem: str, factor: str, size: Callable[[Services], tuple[int, int, int]]
    ) -> None:
        """`problem` is logged if it cannot be created, with `factor`, the setting that may be too
        high; `size`: partitions, replicas and bytes of a segment."""
        self.name = name
        self._size = size
        self._waiting: list[Callable[[], None]] = []
        self._creation = TopicCreation(
            f"{problem}: cannot create their topic",
            action=f"are enough brokers up for {factor}? It is created when they are, or with a "
            "smaller factor",
        )

    def ensure(self, services: Services, done: Callable[[], None]) -> None:
        """Call `done` when the topic exists or could not be created: at once or later."""
        exists = services.image().topic(self.name) is not None
        if exists or len(self._waiting) >= WAITING_MAX:
            done()
            return
        self._waiting.append(done)
        if len(self._waiting) == 1:
            self._ask(services)

    def _ask(self, services: Services) -> None:
        def ended() -> None:
            waiting, self._waiting = self._waiting, []
            for done in waiting:
                done()

        partitions, replicas, segment_bytes = self._size(services)
        configs = {**KEEP_ALL, "segment.bytes": str(max(segment_bytes, SEGMENT_BYTES_MIN))}
        topic = new_topic(self.name, partitions, replicas, configs)
        self._creation.begin(services, [topic], done=ended)


def offsets_topic() -> CoordinatorTopic:
    """`__consumer_offsets`."""
    return CoordinatorTopic(
        CONSUMER_OFFSETS,
        "consumer groups have no coordinator",
        "offsets.topic.replication.factor",
        lambda services: (
            services.settings.offsets_topic_partitions,
            services.settings.offsets_topic_replication_factor,
            services.settings.offsets_topic_segment_bytes,
        ),
    )


def transactions_topic() -> CoordinatorTopic:
    """`__transaction_state`."""
    return CoordinatorTopic(
        TRANSACTION_STATE,
        "transactions have no coordinator",
        "transaction.state.log.replication.factor",
        lambda services: (
            services.settings.transactions_topic_partitions,
            services.settings.transactions_topic_replication_factor,
            services.settings.transactions_topic_segment_bytes,
        ),
    )


def share_state_topic() -> CoordinatorTopic:
    """`__share_group_state`."""
    return CoordinatorTopic(
        SHARE_GROUP_STATE,
        "share groups have no coordinator",
        "share.coordinator.state.topic.replication.factor",
        lambda services: (
            services.settings.share_topic_partitions,
            services.settings.share_topic_replication_factor,
            services.settings.share_topic_segment_bytes,
        ),
    )
