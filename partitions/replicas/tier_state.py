"""Defines what a broker reports to operators about tiered storage."""

from __future__ import annotations

from typing import Any, NamedTuple


class PartitionTiers(NamedTuple):
    """The state of a partition's local files and of its remote segments, as its leader sees
    them."""

    local_start: int
    local_bytes: int
    remote_end: int
    remote_bytes: int
    remote_segments: int
    lag_segments: int
    """This many segments are sealed and wait for their upload."""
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
    """This many bytes are not uploaded yet, including the active segment."""
    pending_seconds: int
    """The oldest data that is not uploaded yet was written this many seconds ago."""
    bad_segments: int


class TakeOver(NamedTuple):
    """The result of an operator's request that this cluster become the only one that may write to
    the object store of tiered storage, in place of another cluster."""

    reason: str
    """Only one cluster, the owner, may write to an object store for tiered storage. This says why
    this cluster was not the owner before the takeover was requested, and is empty if it was."""
    token_age_ms: int
    """A cluster marks the object store of tiered storage as its own by writing a token to it. This
    is the age of the newest such token, or -1 if there is none."""
    is_owner_active: bool
    """This is true if another cluster may still be running and using the object store for tiered
    storage: it has recently written the token by which a cluster marks the store as its own."""
    is_done: bool
    deleted_topics: list[str]
    """These topics are deleted in this cluster, but may still have data in tiered storage. The
    cluster removes that data once it has taken the object store over."""
