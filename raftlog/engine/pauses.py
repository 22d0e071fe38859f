"""The pauses of a group: the times in which its own files are not what its core believes.

Two things replace entries in a group's files, and both wait for the disk: a truncation that the
write-ahead log must have first (`pacing.late_cuts`), and a leader's snapshot (`snapshot_transfer`).
In every state but RUNNING, the commit index may not refer to the files. So nothing is applied or
trimmed, and the write-ahead log gets no reference to them. Only READING allows a checkpoint.

TRANSITIONS has all changes of the state, and `diagram` draws the picture in
docs/internals/storage.md from it. Every other pair of state and event is in IMPOSSIBLE, with the
reason why it cannot happen. A group that is removed or goes offline may stay in any state.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from raftlog.ready import Ready


class State(Enum):
    """What a group waits for."""

    RUNNING = "nothing: a Ready is written in its pass, and stored when its group commit is durable"
    CUTTING = "the group commit with a truncation; writes to the files queue behind it"
    READING = "a read from the disk that the truncation needs; writes still queue"
    REPLACING = "the job that replaces the files by a snapshot, and the record that it has ended"
    STORING = "the core, which has to learn that the Ready that began the pause is durable"


class Event(Enum):
    """The events that change the state."""

    CUT_STAGED = "a Ready truncates entries that recovery relies on"
    READ_BEGUN = "the truncation needs data that is not in memory"
    READ_ENDED = "that read is worth another attempt"
    QUEUE_ENDED = "no write waits any more"
    SNAPSHOT_STAGED = "a Ready has the last chunk of a snapshot"
    JOB_BEGUN = "the snapshot is installed in the background"
    JOB_RECORDED = "the write-ahead log has durably recorded the new files"
    STORED = "the core knows that the Ready that began the pause is durable"


TRANSITIONS: Final[dict[tuple[State, Event], State]] = {
    (State.RUNNING, Event.CUT_STAGED): State.CUTTING,
    (State.RUNNING, Event.SNAPSHOT_STAGED): State.STORING,
    (State.CUTTING, Event.CUT_STAGED): State.CUTTING,
    (State.CUTTING, Event.READ_BEGUN): State.READING,
    (State.CUTTING, Event.QUEUE_ENDED): State.STORING,
    (State.READING, Event.CUT_STAGED): State.READING,
    (State.READING, Event.READ_ENDED): State.CUTTING,
    (State.STORING, Event.JOB_BEGUN): State.REPLACING,
    (State.STORING, Event.STORED): State.RUNNING,
    (State.REPLACING, Event.JOB_RECORDED): State.STORING,
}

_WHY_NOT: Final[dict[Event, str]] = {
    Event.CUT_STAGED: "the core takes no entries until its snapshot is stored",
    Event.READ_BEGUN: "only the first write of the queue reads, and once at a time",
    Event.READ_ENDED: "no read has begun",
    Event.QUEUE_ENDED: "there is no queue, or its first write waits for a read",
    Event.SNAPSHOT_STAGED: "chunks are dropped while writes queue or a snapshot is not stored",
    Event.JOB_BEGUN: "a job begins with the last chunk of its snapshot",
    Event.JOB_RECORDED: "no job has begun",
    Event.STORED: "the core is not told of that Ready before the files have it",
}

IMPOSSIBLE: Final[dict[tuple[State, Event], str]] = {
    (state, event): why
    for state in State
    for event, why in _WHY_NOT.items()
    if (state, event) not in TRANSITIONS
}


def diagram() -> str:
    """The table as a Mermaid state diagram."""
    lines = ["stateDiagram-v2", "    [*] --> RUNNING"]
    for (state, event), after in TRANSITIONS.items():
        lines.append(f"    {state.name} --> {after.name}: {event.name}")
    return "\n".join(lines) + "\n"


class Pause:
    """The state of one group. Only `change` and `begin` change it."""

    __slots__ = ("durable", "is_running", "number", "queue", "queues_writes", "state")

    def __init__(self) -> None:
        self.state = State.RUNNING
        self.is_running = True
        self.queues_writes = False
        """True in CUTTING and READING."""
        self.number = 0
        """The newest Ready that replaces entries. The pause lasts until that is stored."""
        self.durable = 0
        """The newest Ready that has become durable in this pause."""
        self.queue: list[tuple[Ready, bool]] = []
        """The Readies that the files lack, each with whether it must be durable before."""

    def begin(self, event: Event, number: int) -> None:
        """Ready `number` replaces entries. It begins a pause, or prolongs one."""
        self.change(event)
        self.number = number

    def change(self, event: Event) -> None:
        """Raises AssertionError if the table does not allow `event` now."""
        state = TRANSITIONS.get((self.state, event))
        if state is None:
            why = IMPOSSIBLE[self.state, event]
            raise AssertionError(f"{event.name} cannot happen while {self.state.name}: {why}")
        self.state = state
        self.is_running = state is State.RUNNING
        self.queues_writes = state is State.CUTTING or state is State.READING
        if self.is_running:
            self.number = self.durable = 0
