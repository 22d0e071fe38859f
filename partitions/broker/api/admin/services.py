"""Defines what the handlers of the administration APIs may use of the broker."""

from collections.abc import Callable
from dataclasses import dataclass, field

from partitions.broker.api.admin.new_delay_topics import NewDelayTopics
from partitions.broker.api.admin.store_quorum import StoreQuorumView
from partitions.broker.api.framework.client_traffic import ClientTraffic
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.api.framework.response_queue import ResponseQueue
from partitions.broker.api.framework.services import (
    BaseServices,
    Configs,
    ControllerRequests,
    Partitions,
)
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics


@dataclass(frozen=True, slots=True, kw_only=True)
class AdminServices(BaseServices):
    """What admin handlers may use: the controller, and this broker's replicas and settings."""

    node_id: int
    cluster_id: str
    partitions: Partitions
    leadership: PartitionLeadership
    controller: ControllerRequests
    calls: ControllerCalls
    configs: Configs
    new_delay_topics: NewDelayTopics
    share_group_topics: ShareGroupTopics
    log_directory: str
    """The absolute path that DescribeLogDirs reports as the broker's only log directory."""
    store_view: Callable[[], StoreQuorumView | None]
    client_traffic: ClientTraffic
    listing_queue: ResponseQueue = field(default_factory=ResponseQueue)
    report_queue: ResponseQueue = field(default_factory=ResponseQueue)
