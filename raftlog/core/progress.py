"""A leader's view of one follower, with flow control (etcd's three states).

PROBE       the matching index is unknown: one append at a time REPLICATE  it is known: appends are
pipelined, `next` runs ahead of the acks SNAPSHOT   the follower needs entries that are gone:
chunks, no appends
"""

from __future__ import annotations

from enum import IntEnum

from raftlog.core.timing import Timing
from raftlog.types import ReplicaId

SMALL_PROBE_BYTES = 4096
"""A probe of up to this size is just sent again when its answer is overdue."""


class ProgressState(IntEnum):
    """How entries are sent to a follower."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class Progress:
    """The leader's view of one follower, during one term."""

    __slots__ = (
        "absent",
        "asked_us",
        "beat_us",
        "beats",
        "caught_up_us",
        "covered",
        "delegated",
        "heard_us",
        "inflight",
        "inflight_bytes",
        "known_commit",
        "match",
        "next",
        "paused",
        "probe_end",
        "probe_sent",
        "progress_us",
        "read_round",
        "replica",
        "snapshot_cursor",
        "snapshot_index",
        "state",
        "target",
        "target_us",
        "told_commit",
        "was_covered",
    )

    def __init__(self, replica: ReplicaId, next_index: int, now_us: int) -> None:
        self.replica = replica
        self.match = 0
        """Up to this index the follower's log is durable and equal to the leader's."""
        self.next = next_index
        """First index of the next append."""
        self.state = ProgressState.PROBE
        self.probe_sent = False
        self.probe_end = 0
        """The last index of the unanswered probe, if that is not small."""
        self.paused = False
        """True while the host reads the entries at `next` from its disk."""
        self.inflight: list[tuple[int, int]] = []
        """Unanswered appends: (last index, payload bytes)."""
        self.inflight_bytes = 0
        self.progress_us = now_us
        """When an ack last raised `match`, or the first append went in flight."""
        self.heard_us = now_us
        """When the follower was last heard from; -1: set at the next tick."""
        self.caught_up_us = -1
        """The follower has all that was committed at this time; -1: no such time is known."""
        self.target = 0
        """The commit index at `target_us`. Reaching it moves `caught_up_us` there, so a follower
        that is always a little behind still counts as catching up."""
        self.target_us = -1
        self.beat_us = 0
        """When a heartbeat was last sent to it."""
        self.beats = 0
        self.covered = False
        """True while the host's peer heartbeat covers the follower."""
        self.was_covered = False
        self.absent = False
        """True while the host has no connection to the follower, and has said so."""
        self.delegated = False
        """True while that heartbeat also tells the follower every new commit index."""
        self.told_commit = 0
        """Largest commit index sent; the message may have been lost."""
        self.known_commit = 0
        """Largest commit index that the follower has reported; -1: none since it was uncovered."""
        self.read_round = 0
        """Last ReadIndex round it answered."""
        self.snapshot_index = 0
        self.snapshot_cursor = 0
        self.asked_us = 0
        """When a chunk was last requested from the host, or sent."""

    def may_send(self, timing: Timing) -> bool:
        """True if flow control allows another append with entries."""
        if self.state is ProgressState.REPLICATE:
            return not self.inflight or (
                len(self.inflight) < timing.max_inflight_messages
                and self.inflight_bytes < timing.max_inflight_bytes
            )
        return self.state is ProgressState.PROBE and not self.probe_sent

    def sent(self, last_index: int, size: int, now_us: int) -> None:
        """An append up to `last_index` was sent."""
        if self.state is ProgressState.PROBE:
            self.probe_sent = True
            self.probe_end = last_index if size > SMALL_PROBE_BYTES else 0
            self.progress_us = now_us
            return
        if not self.inflight:
            self.progress_us = now_us
        self.next = last_index + 1
        self.inflight.append((last_index, size))
        self.inflight_bytes += size

    def acked(self, index: int, commit: int, now_us: int) -> bool:
        """The follower durably matches up to `index`. Returns True if that raises `match`."""
        inflight = self.inflight
        while inflight and inflight[0][0] <= index:
            self.inflight_bytes -= inflight.pop(0)[1]
        news = index > self.match
        if news:
            self.match = index
            self.progress_us = now_us
            if self.next <= index:
                self.next = index + 1
        if index >= self.target:
            if self.target_us > self.caught_up_us:
                self.caught_up_us = self.target_us
            self.target, self.target_us = commit, now_us
        return news

    def replicate(self) -> None:
        """Start pipelining from the first entry that is not known to match."""
        self._enter(ProgressState.REPLICATE, self.match + 1)

    def probe(self, next_index: int) -> None:
        """Go back to one append at a time, at `next_index`."""
        self._enter(ProgressState.PROBE, max(next_index, self.match + 1))

    def snapshot(self) -> None:
        """Switch to a snapshot; the host has not chosen it yet."""
        self._enter(ProgressState.SNAPSHOT, self.next)
        self.snapshot_index = 0
        self.snapshot_cursor = 0

    def settled(self, last_index: int, commit: int) -> bool:
        """True when the follower has everything and knows that it is committed."""
        return (
            self.match == last_index
            and self.known_commit >= commit
            and self.state is ProgressState.REPLICATE
        )

    def rests(self, last_index: int, commit: int) -> bool:
        """True when the follower needs no messages of the group itself."""
        return self.covered and self.settled(last_index, -1 if self.delegated else commit)

    def _enter(self, state: ProgressState, next_index: int) -> None:
        self.state = state
        self.next = next_index
        self.probe_sent = self.paused = False
        self.probe_end = self.target = 0
        self.caught_up_us = self.target_us = -1
        self.inflight.clear()
        self.inflight_bytes = 0
