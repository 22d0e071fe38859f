"""Tracks the periods (*pauses*) in which a Raft group's own files still hold entries that its Raft
core has already replaced.

Two things replace entries in a group's files, and both wait for the disk: a truncation that the
write-ahead log must have first (`pacing.late_cuts`), and a leader's snapshot (`snapshot_transfer`).
During a pause, the files may hold other entries than the commit index refers to. So no entries are
applied, none are deleted from the log's start, and the write-ahead log copies payloads instead of
pointing to them in the files. A checkpoint is taken during a pause only while a truncation waits
for a disk read (the state READING).

`TRANSITIONS` has all changes of the state, which docs/internals/storage.md shows as a diagram.
Every other pair of state and event is in `IMPOSSIBLE`, with the reason why it cannot happen. A
group that is removed or goes offline may stay in any state.
"""

from enum import Enum
from typing import Final

from raftlog.ready import Ready


class PauseState(Enum):
    """RUNNING, or a step of truncating a group's files or replacing them by a snapshot.

    Each value says what the group waits for.
    """

    RUNNING = "nothing: a Ready is written in its pass, and stored when its group commit is durable"
    CUTTING = "the group commit with a truncation; writes to the files queue behind it"
    READING = "a read from the disk that the truncation needs; writes still queue"
    REPLACING = "the job that replaces the files by a snapshot, and the record that it has ended"
    STORING = "the core, which has to learn that the Ready that began the pause is durable"


class PauseEvent(Enum):
    """What starts, advances or ends a pause. Each value describes its event."""

    CUT_STAGED = "a Ready truncates entries that recovery relies on"
    READ_BEGUN = "the truncation needs data that is not in memory"
    READ_ENDED = "that read is worth another attempt"
    QUEUE_ENDED = "no write waits any more"
    SNAPSHOT_STAGED = "a Ready has the last chunk of a snapshot"
    JOB_BEGUN = "the snapshot is installed in the background"
    JOB_RECORDED = "the write-ahead log has durably recorded the new files"
    STORED = "the core knows that the Ready that began the pause is durable"


TRANSITIONS: Final[dict[tuple[PauseState, PauseEvent], PauseState]] = {
    (PauseState.RUNNING, PauseEvent.CUT_STAGED): PauseState.CUTTING,
    (PauseState.RUNNING, PauseEvent.SNAPSHOT_STAGED): PauseState.STORING,
    (PauseState.CUTTING, PauseEvent.CUT_STAGED): PauseState.CUTTING,
    (PauseState.CUTTING, PauseEvent.READ_BEGUN): PauseState.READING,
    (PauseState.CUTTING, PauseEvent.QUEUE_ENDED): PauseState.STORING,
    (PauseState.READING, PauseEvent.CUT_STAGED): PauseState.READING,
    (PauseState.READING, PauseEvent.READ_ENDED): PauseState.CUTTING,
    (PauseState.STORING, PauseEvent.JOB_BEGUN): PauseState.REPLACING,
    (PauseState.STORING, PauseEvent.STORED): PauseState.RUNNING,
    (PauseState.REPLACING, PauseEvent.JOB_RECORDED): PauseState.STORING,
}

_WHY_NOT: Final[dict[PauseEvent, str]] = {
    PauseEvent.CUT_STAGED: "the core takes no entries until its snapshot is stored",
    PauseEvent.READ_BEGUN: "only the first write of the queue reads, and once at a time",
    PauseEvent.READ_ENDED: "no read has begun",
    PauseEvent.QUEUE_ENDED: "there is no queue, or its first write waits for a read",
    PauseEvent.SNAPSHOT_STAGED: "chunks are dropped while writes queue or a snapshot is not stored",
    PauseEvent.JOB_BEGUN: "a job begins with the last chunk of its snapshot",
    PauseEvent.JOB_RECORDED: "no job has begun",
    PauseEvent.STORED: "the core is not told of that Ready before the files have it",
}

IMPOSSIBLE: Final[dict[tuple[PauseState, PauseEvent], str]] = {
    (state, event): why
    for state in PauseState
    for event, why in _WHY_NOT.items()
    if (state, event) not in TRANSITIONS
}


class GroupPause:
    """Tracks whether one Raft group is waiting for its files to be truncated or replaced by a
    snapshot, and holds the writes that are queued behind that. Only `change` and `begin` may set
    the state."""

    __slots__ = ("durable", "is_running", "number", "queue", "queues_writes", "state")

    def __init__(self) -> None:
        self.state = PauseState.RUNNING
        self.is_running = True
        self.queues_writes = False
        """True while writes to the group's files queue behind a truncation, which waits for the
        write-ahead log's sync or for a read from the disk."""
        self.number = 0
        """The number of the newest `Ready` that truncates or replaces the files, or 0 if none is in
        progress. The group applies no entries until that one is reported as durable."""
        self.durable = 0
        """The number of the newest `Ready` that has become durable in the write-ahead log during
        the pause."""
        self.queue: list[tuple[Ready, bool]] = []
        """What waits to be written to the group's files. True marks a `Ready` that truncates them,
        which it may do only once it is durable in the write-ahead log."""

    def begin(self, event: PauseEvent, number: int) -> None:
        """Record that the batch of Raft output (`Ready`) with this `number` truncates the group's
        log files or replaces them by a snapshot. The group applies no entries until that is
        finished."""
        self.change(event)
        self.number = number

    def change(self, event: PauseEvent) -> None:
        """Advance the truncation or replacement of the group's log files to the state that follows
        `event`. Raises AssertionError if the table `TRANSITIONS` does not allow the event now."""
        state = TRANSITIONS.get((self.state, event))
        if state is None:
            why = IMPOSSIBLE[self.state, event]
            raise AssertionError(f"{event.name} cannot happen while {self.state.name}: {why}")
        self.state = state
        self.is_running = state is PauseState.RUNNING
        self.queues_writes = state is PauseState.CUTTING or state is PauseState.READING
        if self.is_running:
            self.number = self.durable = 0
