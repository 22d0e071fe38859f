"""Defines raftlog's errors. An error's type tells which side is at fault, and its message what to
do."""

from collections.abc import Callable
from enum import IntEnum
from typing import Final

from raftlog.types import ReplicaId

KEEP_OLD_DATA: Final = (
    "The old files may be the only copy: move them away, and delete them only when the other nodes "
    "serve all data without them (`quorate cluster health`)"
)
"""Follows all advice to format a data directory that was in use."""


class RaftError(Exception):
    """The base class of the errors that raftlog raises on purpose."""


class NotLeader(RaftError):
    """The replica does not lead, or cannot serve *yet*: its term's first entry is uncommitted."""

    def __init__(self, text: str, leader: ReplicaId | None = None) -> None:
        """`leader` is the replica to retry at, if one is known. If it is this replica, retry
        later."""
        super().__init__(text)
        self.leader = leader


class OutcomeUnknown(RaftError):
    """Leadership was lost, or this node stopped, before the command was known to be committed.

    The next leader may still commit it. Retry only if applying the command twice is harmless.
    """


class Overloaded(RaftError):
    """A limit was reached (uncommitted bytes, a full queue): the caller may try again later."""


class ChangeRefused(RaftError):
    """The Raft group's membership cannot change now. The message says what has to happen first."""


class Compacted(RaftError):
    """The requested entry is covered by the snapshot and no longer in the log."""


class OfflineCause(IntEnum):
    """Why a replica was taken out of service.

    It decides whether the replica may return at a restart. The numbers are stored on disk.
    """

    DAMAGED = 1
    OUT_OF_REACH = 2
    DIVERGED = 3
    RETIRED = 4
    """A forced recovery (`quorate cluster recover`, after a lost majority) has restarted the
    replica's group without it."""
    HALF_RECOVERED = 5
    CUT_BY_REPLAY = 6
    """The replica may have lost entries under an earlier release: crash recovery truncated its
    files to the last position that was known to be synced, and then could not restore the later
    entries from the write-ahead log."""
    REWOUND = 7
    """The cluster was restored from disk snapshots, and the group continued from an earlier state
    than this replica has. The broker replaces such a replica automatically."""


class OfflineReason(str):
    """Why a replica is offline, for the operator. Code must decide by `cause`, not by the words."""

    __slots__ = ("cause",)
    cause: OfflineCause

    def __new__(cls, text: str, cause: OfflineCause = OfflineCause.DAMAGED) -> OfflineReason:
        reason = super().__new__(cls, text)
        reason.cause = cause
        return reason


def cause_of(reason: object, default: OfflineCause = OfflineCause.DAMAGED) -> OfflineCause:
    """Return the cause that an OfflineReason carries, or `default` for a plain string or any other
    value."""
    return reason.cause if isinstance(reason, OfflineReason) else default


class CorruptLog(RaftError):
    """Durable data on this machine's disk was changed or lost: this replica must not vote."""

    _cause = OfflineCause.DAMAGED

    def __str__(self) -> OfflineReason:
        """Return the message as an `OfflineReason`, a string that also carries an `OfflineCause`.
        The cause is taken from the error's argument if that has one, and otherwise from the error's
        class."""
        return OfflineReason(
            super().__str__(), cause_of(self.args[0] if self.args else "", self._cause)
        )


class Diverged(CorruptLog):
    """A replica's log contradicts its leader's. That replica never returns to service, and must be
    replaced."""

    _cause = OfflineCause.DIVERGED


class Inaccessible(CorruptLog):
    """A group's files cannot be accessed, for example because of a wrong owner or a missing mount.

    The replica goes offline like a corrupt one, and returns at the first start after the problem is
    fixed.
    """

    _cause = OfflineCause.OUT_OF_REACH


class ReadFailed(Exception):
    """A disk read that ran in the background, so as not to block the event loop, was too slow or
    lacked a file descriptor or memory. The caller may retry."""


ReadDone = Callable[[ReadFailed | None], None]


class WouldBlock(Exception):
    """A read would block the event loop, because its data is not in memory.

    Call `wait`, then repeat the whole operation: the log may have been truncated, compacted or
    deleted meanwhile.
    """

    def __init__(self, start: Callable[[ReadDone, bool], None]) -> None:
        super().__init__("the read would wait for the disk")
        self._start = start

    def wait(self, callback: ReadDone, *, urgent: bool = False) -> None:
        """Start reading the data in the background. `callback` runs once, later and within a
        bounded time: with None when a retry is worthwhile, or with the error.

        The data stays in memory during the callback, and during whatever the callback passes to
        `call_soon`. `urgent` reads do not queue behind those of consumers.
        """
        self._start(callback, urgent)


class CannotSave(RaftError):
    """The state cannot be saved as a snapshot; the log keeps growing without one."""


class GroupOffline(RaftError):
    """One group's replica is out of service: it no longer votes, acknowledges or leads.

    The process and its other groups continue. The text has the reason.
    """


class DiskFailed(RaftError):
    """A write or sync failed. The process must exit, because retrying a failed fsync can hide lost
    data."""


class Interrupted(RaftError):
    """The node has stopped, because an exception from outside, such as a signal handler's, has
    interrupted a change of its state. The next start recovers as after a crash."""


class PeerFault(RaftError):
    """Another node sent something that breaks the protocol; its connection is closed."""


class WrongSecret(PeerFault):
    """The two sides of a connection have different secrets, or only one of them has one."""


class Misconfigured(RaftError):
    """The operator's files or settings contradict each other."""
