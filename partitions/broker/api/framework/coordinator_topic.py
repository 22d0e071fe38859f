"""Creates the internal topics of the coordinators, when a coordinator is first requested."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.settings.topics import SEGMENT_BYTES_MIN
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.topic_creation import TopicCreation, new_topic
from partitions.protocol.internal_topics import (
    CONSUMER_OFFSETS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)

KEEP_ALL = {"retention.ms": "-1", "retention.bytes": "-1"}
"""The coordinators' internal topics, such as `__consumer_offsets`, are created with these settings,
which disable retention. Brokers of earlier releases do not compact these topics, and would
otherwise delete records that are still needed."""
WAITING_MAX = 10_000


class CoordinatorTopic:
    """Creates a coordinator's internal topic on first use. Concurrent requests share a creation."""

    def __init__(
        self,
        name: str,
        users: str,
        prefix: str,
        live: LiveSettings,
        image: Callable[[], MetadataImage],
        calls: ControllerCalls,
    ) -> None:
        """Prepare to create the internal topic `name` on demand.

        `prefix` is the common start of the broker settings that configure the topic, such as
        `offsets.topic`. `users` says who needs the topic, for the log message if its creation
        fails.
        """
        self._name, self._prefix = name, prefix
        self._live = live
        self._image = image
        self._waiting: list[Callable[[], None]] = []
        self._creation = TopicCreation(
            calls,
            f"{users} have no coordinator: cannot create their topic",
            action=f"it is created when the cluster has {prefix}.replication.factor brokers, of "
            "which a majority is live",
        )

    def ensure(self, done: Callable[[], None]) -> None:
        """Create this internal topic (such as `__consumer_offsets`) if it is missing, and call
        `done`, at once or later, when it exists or could not be created."""
        exists = self._image().topic(self._name) is not None
        if exists or len(self._waiting) >= WAITING_MAX:
            done()
            return
        self._waiting.append(done)
        if len(self._waiting) == 1:
            self._ask()

    def _ask(self) -> None:
        def ended() -> None:
            waiting, self._waiting = self._waiting, []
            for done in waiting:
                done()

        partitions, replicas, segment_bytes = [
            self._live.integer(f"{self._prefix}.{name}")
            for name in ("num.partitions", "replication.factor", "segment.bytes")
        ]
        configs = {**KEEP_ALL, "segment.bytes": str(max(segment_bytes, SEGMENT_BYTES_MIN))}
        topic = new_topic(self._name, partitions, replicas, configs)
        self._creation.begin([topic], done=ended)


class CoordinatorTopics(NamedTuple):
    """The creators of the coordinators' topics, indexed by FindCoordinator's `key_type`."""

    offsets: CoordinatorTopic
    transactions: CoordinatorTopic
    share_states: CoordinatorTopic

    @classmethod
    def of(
        cls, live: LiveSettings, image: Callable[[], MetadataImage], calls: ControllerCalls
    ) -> CoordinatorTopics:
        topic = partial(CoordinatorTopic, live=live, image=image, calls=calls)
        return cls(
            offsets=topic(CONSUMER_OFFSETS, "consumer groups", "offsets.topic"),
            transactions=topic(TRANSACTION_STATE, "transactions", "transaction.state.log"),
            share_states=topic(SHARE_GROUP_STATE, "share groups", "share.coordinator.state.topic"),
        )
