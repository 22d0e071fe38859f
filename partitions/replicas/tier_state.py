"""What a leader tells operators about a tiered partition."""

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
    """The fields of `claim.Stop`, if the leader neither uploads nor removes."""
    pending_bytes: int
    """All that is not uploaded, with the open segment."""
    pending_seconds: int
    """Since the oldest of that was written."""
    bad_segments: int
