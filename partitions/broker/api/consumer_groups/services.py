"""Defines what the handlers of all kinds of groups may use of the broker."""

from collections.abc import Callable
from dataclasses import dataclass, field

from metadata.rpc import Rpc
from partitions.broker.api.consumer_groups.connections import MemberConnections
from partitions.broker.api.consumer_groups.queue_reports import QueueReports
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.api.framework.response_queue import ResponseQueue
from partitions.broker.api.framework.services import BaseServices, Partitions
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.share.leader import ShareLeader
from partitions.broker.coordinators.runtime.coordinators import CatchUp
from partitions.broker.coordinators.transactions.admission import TransactionAdmission
from partitions.broker.security.quotas import ClientQuotas


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupServices(BaseServices):
    """What the handlers of group APIs may use, above all this broker's group coordinators."""

    groups: GroupCoordinators
    catch_up: CatchUp
    """Brings the broker's metadata up to date. Call it before any decision that depends on the
    metadata and is stored permanently."""
    is_metadata_behind: Callable[[], bool]
    admission: TransactionAdmission
    share_groups: ShareLeader
    queue_reports: QueueReports
    quotas: ClientQuotas
    partitions: Partitions
    leadership: PartitionLeadership
    rpc: Rpc
    listings: ResponseQueue = field(default_factory=ResponseQueue)
    connections: MemberConnections = field(default_factory=MemberConnections)
