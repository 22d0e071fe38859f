"""What a broker tells operators about tiered storage."""

from __future__ import annotations

from typing import Any, NamedTuple


class PartitionTiers(NamedTuple):
    """Both tiers of a partition, as its leader sees them."""

    local_start: int
    local_bytes: int
    remote_end: int
    remote_bytes: int
    remote_segments: int
    lag_segments: int
    """Sealed, and waiting for their upload."""
    lag_bytes: int
    restoring: bool
    problem: str | None
    open_transaction: int | None
    """The first offset of one for whose end the next upload waits."""
    stop: dict[str, Any] | None
    """The fields of `claim.UploadStop`, if the leader neither uploads nor removes."""
    pending_bytes: int
    """All that is not uploaded, with the open segment."""
    pending_seconds: int
    """Since the oldest of that was written."""
    bad_segments: int


class TakeOver(NamedTuple):
    """What a broker has found when it was asked to take over the object store."""

    reason: str
    """Why the cluster was not the owner; empty if it was."""
    token_age_ms: int
    """Of the newest token in the object store; -1 if there is none."""
    is_owner_active: bool
    """Another cluster has stored that token so lately that it may still run."""
    is_done: bool
    deleted_topics: list[str]
    """The owner removes the objects of these."""
