"""Errors of raftlog. The type tells which side is at fault, the text what to do."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum

from raftlog.types import ReplicaId


class RaftError(Exception):
    """Base class of all errors that raftlog raises on purpose."""


class NotLeader(RaftError):
    """This replica is not the leader, or not *yet* able to serve: its no-op is uncommitted."""

    def __init__(self, text: str, leader: ReplicaId | None = None) -> None:
        """`leader` is the known leader to ask instead. If it is this replica, try again later."""
        super().__init__(text)
        self.leader = leader


class OutcomeUnknown(RaftError):
    """Leadership was lost, or this node stopped, before the command was known to be committed.

    The next leader may still commit it. Retry only if applying the command twice is harmless.
    """


class Overloaded(RaftError):
    """A limit was reached (uncommitted bytes, a full queue): the caller may try again later."""


class ChangeRefused(RaftError):
    """The membership cannot change now; the text tells what has to happen first."""


class Compacted(RaftError):
    """The requested entry is covered by the snapshot and no longer in the log."""


class OfflineCause(IntEnum):
    """Why a replica is offline, which decides whether it may return. The numbers are stored."""

    DAMAGED = 1
    OUT_OF_REACH = 2
    DIVERGED = 3
    RETIRED = 4
    """Its group has continued without it, after a forced recovery."""
    HALF_RECOVERED = 5
    CUT_BY_REPLAY = 6
    """An earlier release has cut its files at their checkpoint, and could not complete them."""
    REWOUND = 7
    """Its snapshot was later than those from which its group has continued after a restore. The
    broker replaces such a replica by itself."""


class OfflineReason(str):
    """A text for the operator that carries its `cause`. Decisions use only the latter."""

    __slots__ = ("cause",)
    cause: OfflineCause

    def __new__(cls, text: str, cause: OfflineCause = OfflineCause.DAMAGED) -> OfflineReason:
        reason = super().__new__(cls, text)
        reason.cause = cause
        return reason


def cause_of(reason: object, default: OfflineCause = OfflineCause.DAMAGED) -> OfflineCause:
    """A plain text has the `default`, whatever it says."""
    return reason.cause if isinstance(reason, OfflineReason) else default


class CorruptLog(RaftError):
    """Durable data on this machine's disk was changed or lost: this replica must not vote."""

    _cause = OfflineCause.DAMAGED

    def __str__(self) -> OfflineReason:
        """The text has the cause of the OfflineReason that the error was made with, or of its
        class."""
        return OfflineReason(
            super().__str__(), cause_of(self.args[0] if self.args else "", self._cause)
        )


class Diverged(CorruptLog):
    """A replica's log differs from its leader's. It never returns, and must be replaced."""

    _cause = OfflineCause.DIVERGED


class Inaccessible(CorruptLog):
    """A group's files are out of reach, as with a wrong owner or a missing mount. It goes offline
    like a corrupt one, and returns at the first start after the cure."""

    _cause = OfflineCause.OUT_OF_REACH


class ReadFailed(Exception):
    """The read of a WouldBlock was too slow, or lacked a descriptor or memory: try again."""


ReadDone = Callable[[ReadFailed | None], None]


class WouldBlock(Exception):
    """The data is not in memory. Call `wait`, then do the whole operation again: the log may have
    been truncated, compacted or deleted meanwhile."""

    def __init__(self, start: Callable[[ReadDone, bool], None]) -> None:
        super().__init__("the read would wait for the disk")
        self._start = start

    def wait(self, callback: ReadDone, *, urgent: bool = False) -> None:
        """Start the read. `callback` runs once, later and within a bounded time: with None when it
        is worth trying again, or with the error.

        The data stays in memory during the callback, and during what that passes to `call_soon`.
        `urgent` reads do not queue behind those of consumers.
        """
        self._start(callback, urgent)


class CannotSave(RaftError):
    """The state cannot be saved as a snapshot; the log keeps growing without one."""


class GroupOffline(RaftError):
    """This replica of one group is out of service: it no longer votes, acknowledges or leads.

    The process and its other groups continue. The text has the reason.
    """


class DiskFailed(RaftError):
    """A write or sync failed. Fatal: the process ends, it never retries a failed fsync."""


class PeerFault(RaftError):
    """Another node sent something that breaks the protocol; its connection is closed."""


class WrongSecret(PeerFault):
    """The two sides of a connection have different secrets, or only one of them has one."""


class Misconfigured(RaftError):
    """The operator's files or settings contradict each other."""
