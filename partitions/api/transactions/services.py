"""Defines what the handlers of transactions may use of the broker."""

from __future__ import annotations

from dataclasses import dataclass, field

from partitions.api.framework.coordinator_topic import CoordinatorTopic
from partitions.api.framework.response_queue import ResponseQueue
from partitions.api.framework.services import BaseServices, ControllerRequests
from partitions.coordinators.groups.coordinators import GroupCoordinators
from partitions.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.coordinators.transactions.markers import MarkerWriter


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionServices(BaseServices):
    """This gives the handlers of the transaction APIs access to this broker's transaction and group
    coordinators, and lets them write commit and abort markers to the partitions that it leads."""

    controller: ControllerRequests
    transactions: TransactionCoordinators
    groups: GroupCoordinators
    markers: MarkerWriter
    offsets_topic: CoordinatorTopic
    listings: ResponseQueue = field(default_factory=ResponseQueue)
