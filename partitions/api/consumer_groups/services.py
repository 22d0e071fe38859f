"""What the handlers of all kinds of groups use of the broker."""

from __future__ import annotations

from dataclasses import dataclass

from partitions.api.framework.services import BaseServices
from partitions.coordinators.groups.coordinators import GroupCoordinators
from partitions.coordinators.groups.share.leader import ShareLeader
from partitions.coordinators.runtime.coordinators import CatchUp
from partitions.coordinators.transactions.admission import TransactionAdmission


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupServices(BaseServices):
    """The coordinators of groups."""

    groups: GroupCoordinators
    catch_up: CatchUp
    """Comes before every decision on the image whose result is stored for good."""
    admission: TransactionAdmission
    share_groups: ShareLeader
