"""One share group: its members and their partitions."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import ClassVar

from partitions.coordinators.groups.assigned.assignors import Assignor
from partitions.coordinators.groups.assigned.members import NOTHING, Assignment, Member
from partitions.coordinators.groups.assigned.requests import Heartbeat
from partitions.coordinators.groups.consumer.group import ConsumerGroup
from partitions.coordinators.groups.share.assignor import assign_simple
from partitions.coordinators.groups.share.records import LAYOUT


class ShareGroup(ConsumerGroup):
    """Its members share partitions."""

    layout: ClassVar = LAYOUT
    assignors: ClassVar[Mapping[str, Assignor]] = {"simple": assign_simple}

    def _is_full(self, request: Heartbeat) -> bool:
        """Its topics are all that a member says."""
        return request.topics is not None

    def _claims(self, member: Member, places: Assignment) -> Set[object]:
        """Others may read these partitions, too."""
        return NOTHING

    @property
    def state(self) -> str:
        """Kafka has only these two."""
        return "Stable" if self.members else "Empty"
