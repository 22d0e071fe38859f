"""Defines what a broker reports to operators about tiered storage."""

from typing import Any, NamedTuple


class PartitionTiers(NamedTuple):
    """A partition's local files and remote segments, as its leader sees them."""

    local_start: int
    local_bytes: int
    remote_end: int
    remote_bytes: int
    remote_segments: int
    lag_segments: int
    """Sealed segments that wait for their upload."""
    lag_bytes: int
    restoring: bool
    problem: str | None
    open_transaction: int | None
    """If the next upload waits for a transaction to end, this is that transaction's first
    offset."""
    stop: dict[str, Any] | None
    """If the leader has stopped uploading to and deleting from tiered storage, this says why, with
    the fields of `claim.UploadStop`. Otherwise it is None."""
    pending_bytes: int
    """Bytes not uploaded yet, including the active segment."""
    pending_seconds: int
    """The oldest data that is not uploaded yet was written this many seconds ago."""
    bad_segments: int


class TakeOver(NamedTuple):
    """The result of an operator's request that this cluster take the object store over."""

    reason: str
    """Only one cluster, the owner, may write to an object store for tiered storage. This says why
    this cluster was not the owner before the takeover was requested, and is empty if it was."""
    token_age_ms: int
    """A cluster marks the object store of tiered storage as its own by writing a token to it. This
    is the age of the newest such token, or -1 if there is none."""
    is_owner_active: bool
    """Whether another cluster has written an owner token recently, and so may still be running."""
    is_done: bool
    deleted_topics: list[str]
    """Deleted topics that may still have objects, which this cluster removes after the
    take-over."""
