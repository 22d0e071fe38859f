"""Tracks what a leader knows about one follower's log, and limits what it sends to that follower.

The three states are those of etcd's `tracker.Progress`:

    State       What the leader knows             What it sends
    ---------   -------------------------------   ---------------------------------------------
    PROBE       not where the two logs match      one append, and then waits for the reply
    REPLICATE   that the logs match at `match`    pipelined appends: `next` runs ahead of acks
    SNAPSHOT    that needed entries are deleted   snapshot chunks, one at a time, and no appends

Every follower begins a term in PROBE. `replication` and `snapshots` make the transitions:

    From               Event                                                 To
    ----------------   ---------------------------------------------------   ---------
    PROBE              an ack at or above `match`                            REPLICATE
    PROBE, REPLICATE   a rejection above `match` that is not stale           PROBE
    PROBE, REPLICATE   the entries to send are compacted                     SNAPSHOT
    SNAPSHOT           the follower has installed a snapshot                 REPLICATE
    SNAPSHOT           an ack, and `match` has reached the leader's start    REPLICATE

For example, a new leader's log ends at index 9, and a follower has only entries 1 to 6. The leader
begins with match=0 and next=10, and probes with its no-op, entry 10. The follower rejects the probe
with the hint 6, so next=7. The second probe carries entries 7 to 10. Its ack sets match=10 and
next=11, and pipelining begins.
"""

from enum import IntEnum

from raftlog.core.loss_detection import LossDetector
from raftlog.core.send_budget import SendBacklog
from raftlog.core.timing import Timing
from raftlog.types import ReplicaId, SnapshotMeta


class ProgressState(IntEnum):
    """The state selects how a leader replicates to one follower: by probing, by pipelining, or by
    sending a snapshot."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class SnapshotProgress:
    """How far the transfer of a snapshot to one follower has got."""

    __slots__ = ("asked_us", "cursor", "in_flight", "index")

    def __init__(self) -> None:
        self.index = 0
        """The snapshot's last index; 0 until the first chunk has been read."""
        self.cursor = 0
        """The byte position of the chunk that the follower expects."""
        self.in_flight: SnapshotMeta | None = None
        """The snapshot of the chunk in flight; None while the next chunk has not been sent."""
        self.asked_us = 0
        """When the leader last sent a chunk, or requested one from the disk."""


class Progress:
    """A leader keeps one Progress for each member of its Raft group, for the length of one term.

    Only `match` counts towards a commit, and it never falls; `next` is a guess that a rejection
    corrects. `raftlog.core.invariants` checks for each follower:

    - `match` < `next` <= the leader's last index + 1.
    - Appends are in flight only in REPLICATE. They end above `match`, and the last at `next` - 1.
    - `inflight_bytes` is 0 while no append is in flight.
    - A probe is unanswered only in PROBE.
    """

    __slots__ = (
        "absent",
        "backlog",
        "chunks",
        "loss",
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
        "progress_us",
        "read_round",
        "replica",
        "state",
        "target",
        "target_us",
        "told_commit",
        "was_covered",
    )

    def __init__(self, replica: ReplicaId, next_index: int, now_us: int) -> None:
        self.replica = replica
        self.match = 0
        """The follower has acknowledged that its log is durable, and equal to the leader's, up to
        this index. It is 0 until the first ack of the term."""
        self.next = next_index
        """The next append starts at this index. In REPLICATE, the entries between `match` and
        `next` are in flight. In PROBE, sending does not advance it."""
        self.state = ProgressState.PROBE
        self.probe_end = 0
        """The last index of the unanswered probe; 0 if there is none, so that one may be sent."""
        self.loss = LossDetector()
        self.backlog = SendBacklog()
        self.chunks = SnapshotProgress()
        self.paused = False
        """True while the follower's next entries are being read from the leader's disk."""
        self.inflight: list[tuple[int, int]] = []
        """Each pipelined append that awaits its ack is listed as (last index, payload bytes),
        oldest first. The list is empty outside REPLICATE."""
        self.inflight_bytes = 0
        self.progress_us = now_us
        """The leader measures from this time whether an ack is overdue. It restarts when `match`
        rises, when a probe is sent, and when an append enters an empty pipeline."""
        self.heard_us = now_us
        """The leader last heard from the follower at this time. -1 means that the next check of the
        quorum sets it to the current time."""
        self.caught_up_us = -1
        """The follower has every entry that was committed at this time, like Kafka's
        `lastCaughtUpTimeMs`. -1 means that no such time is known."""
        self.target = 0
        """The leader's commit index at `target_us`. Once the follower acknowledges it, the follower
        counts as having been caught up at that time. So a follower that is always a little behind a
        busy leader still counts as keeping up."""
        self.target_us = -1
        self.beat_us = 0
        """The leader last sent the follower a heartbeat at this time; 0 makes the next one due."""
        self.beats = 0
        self.covered = False
        """True while the two nodes' shared heartbeat, one for all groups, replaces this group's
        own."""
        self.was_covered = False
        self.absent = False
        """True while the leader's node has no connection to the follower's."""
        self.delegated = False
        """True while the shared heartbeat also carries this group's commit index, so that the
        leader need not send it."""
        self.told_commit = 0
        """The largest commit index that was sent to the follower. The message may have been
        lost."""
        self.known_commit = 0
        """The largest commit index that the follower is known to have. It is -1 from when the group
        goes back from the nodes' shared heartbeat to its own, until the follower reports one: it
        may have restarted."""
        self.read_round = 0
        """The follower has confirmed this leadership in all ReadIndex rounds up to this number."""

    def may_send(self, timing: Timing) -> bool:
        """Return whether flow control allows another append with entries to this follower."""
        if self.state is ProgressState.REPLICATE:
            return not self.inflight or (
                len(self.inflight) < timing.max_inflight_messages
                and self.inflight_bytes < timing.max_inflight_bytes
            )
        return self.state is ProgressState.PROBE and not self.probe_end

    def sent(self, last_index: int, size: int, now_us: int) -> None:
        """Record that an append with `size` bytes of payload, ending at `last_index`, was sent."""
        if self.state is ProgressState.PROBE:
            self.probe_end = last_index
            self.progress_us = now_us
            self.loss.data_sent(now_us)
            return
        if not self.inflight:
            self.progress_us = now_us
        self.next = last_index + 1
        self.inflight.append((last_index, size))
        self.inflight_bytes += size

    def acked(self, index: int, commit: int, now_us: int) -> bool:
        """Record the follower's ack of `index`, and return whether it raised `match`.

        `commit` is the leader's current commit index, which the follower has to reach next to count
        as caught up.
        """
        inflight = self.inflight
        while inflight and inflight[0][0] <= index:
            self.inflight_bytes -= inflight.pop(0)[1]
        news = index > self.match
        if news:
            self.match = index
            if self.loss.has_checked or self.loss.next_check_us:
                self.loss.reset()
            self.progress_us = now_us
            if self.next <= index:
                self.next = index + 1
        if index >= self.target:
            if self.target_us > self.caught_up_us:
                self.caught_up_us = self.target_us
            self.target, self.target_us = commit, now_us
        return news

    def replicate(self) -> None:
        """Enter REPLICATE, and start pipelining from the first entry that is not known to match."""
        self._enter(ProgressState.REPLICATE, self.match + 1)

    def probe(self, next_index: int) -> None:
        """Enter PROBE, and send the next append from `next_index`, but never from an entry that the
        follower has already acknowledged."""
        self._enter(ProgressState.PROBE, max(next_index, self.match + 1))

    def snapshot(self) -> None:
        """Switch this follower to receiving a snapshot instead of appends. Which snapshot it gets
        is decided later, when the first chunk is read from the disk."""
        self._enter(ProgressState.SNAPSHOT, self.next)
        self.chunks.index = self.chunks.cursor = 0
        self.chunks.in_flight = None
        self.loss.reset()

    def settled(self, last_index: int, commit: int) -> bool:
        """Return whether the follower has acknowledged the leader's whole log, which ends at
        `last_index`, and knows the commit index `commit`."""
        return (
            self.match == last_index
            and self.known_commit >= commit
            and self.state is ProgressState.REPLICATE
        )

    def rests(self, last_index: int, commit: int) -> bool:
        """Return whether the follower needs no messages from this group: it is up to date, and the
        heartbeat that the two nodes share for all groups replaces the group's own."""
        return self.covered and self.settled(last_index, -1 if self.delegated else commit)

    def _enter(self, state: ProgressState, next_index: int) -> None:
        self.state = state
        self.next = next_index
        self.paused = False
        self.probe_end = self.target = 0
        self.caught_up_us = self.target_us = -1
        self.backlog.forget_size()
        self.inflight.clear()
        self.inflight_bytes = 0
