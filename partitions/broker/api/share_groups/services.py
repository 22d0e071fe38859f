"""Defines what the handlers of share groups may use of the broker."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.coordinator_topic import CoordinatorTopic
from partitions.broker.api.share_groups.sessions import ShareSessions
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.storage.readers.pool import ReadPool


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareServices(GroupServices):
    """Adds what share groups need to read from the partitions that this broker leads."""

    readers: ReadPool
    response_budget: ByteBudget
    poll_budget: ByteBudget
    share_state_topic: CoordinatorTopic
    stuck_dead_letters: Callable[[], Mapping[ShareKey, str]] = dict
    share_sessions: ShareSessions = field(default_factory=ShareSessions)
