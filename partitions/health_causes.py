"""The causes of what a broker finds wrong, and what each means for the cluster's health."""

from __future__ import annotations

from enum import Enum


class Cause(Enum):
    """The values are labels of a metric."""

    WRITES_REFUSED = "writes_refused"
    NO_GROUPS = "no_group_coordinator"
    NO_COORDINATOR = "no_other_coordinator"
    DISK_FULL = "disk_full"
    SHARED_ADDRESS = "shared_address"
    RACK = "majority_in_one_rack"
    CERTIFICATE = "certificate_expires"
    FORMER_ADDRESS = "former_address"
    OLD_COPY = "old_copy"
    MOVE = "move_stuck"
    TOO_FEW_REPLICAS = "too_few_replicas"
    IDLE_DELAY = "delay_without_waiting_room"
    TWIN = "duplicate_node_id"
    DISK = "disk_hangs"
    DISK_BEHIND = "disk_behind"
    ROOM_KEEPS = "waiting_room_keeps_records"
    ROOM_SPLITS_KEYS = "waiting_room_splits_keys"
    ROOM = "waiting_room_stuck"


OUTAGES = frozenset({Cause.WRITES_REFUSED, Cause.NO_GROUPS})
"""With one of these, the cluster's health is `unavailable`."""
DEGRADATIONS = frozenset(
    {Cause.DISK_FULL, Cause.DISK, Cause.SHARED_ADDRESS, Cause.MOVE, Cause.TOO_FEW_REPLICAS}
)
"""With one of these it is `degraded`. The other causes do not change it."""
