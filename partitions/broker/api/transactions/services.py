"""Defines what the handlers of transactions may use of the broker."""

from dataclasses import dataclass, field

from partitions.broker.api.framework.coordinator_topic import CoordinatorTopic
from partitions.broker.api.framework.response_queue import ResponseQueue
from partitions.broker.api.framework.services import BaseServices, ControllerRequests
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.broker.coordinators.transactions.markers import MarkerWriter


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionServices(BaseServices):
    """What transaction handlers may use: the coordinators, and the writer of markers."""

    controller: ControllerRequests
    transactions: TransactionCoordinators
    groups: GroupCoordinators
    markers: MarkerWriter
    offsets_topic: CoordinatorTopic
    listings: ResponseQueue = field(default_factory=ResponseQueue)
