"""The timeline of a data directory: the processes that have run on it, and what each has written.

The numbers of a write-ahead log's group commits only rise, so each process begins at the number at
which the one before it has ended. A process that began at an *earlier* number has run on a copy:

    run A     0 .. 150       a snapshot was taken at 100
    run B   100 .. 120       started on the snapshot: it lacks group commits 101 to 150 of A

The directory of B says that A ended at group commit 100, so only a node that has heard A can tell.
Nodes therefore keep the timelines of all nodes, and exchange them. The union of two views shows the
overlap, which `on_copies` finds. What follows depends on whether B has voted:

- If it has not, it has done no harm yet, and is just stale.
- If it has, a leader may have been elected in a term that the history of A has used too. Equal
  index and term then no longer mean equal entries, and Raft would mix the two logs without
  noticing. The cluster has *forked*, and the nodes of one side must never connect to those of the
  other.

Runs are only compared within one recovery. After `quorate cluster recover`, all terms are new, so
it does not matter what a directory has forgotten before.

This module only computes; `identities` acts on the results.
"""

from collections.abc import Iterable, Mapping
from itertools import dropwhile
from struct import Struct
from struct import error as StructError
from typing import Final, NamedTuple

from raftlog.errors import PeerFault
from raftlog.types import ReplicaId

RUNS_MAX: Final = 20
"""The history of a data directory lists at most this many of the latest processes that have run on
it, because it has to fit into the handshake message."""
_RUN: Final = Struct(">QqIQQ??")
_HEAD: Final = Struct(">i16sB")


class TimelineRun(NamedTuple):
    """One process that has run on a data directory, and the group commits that it wrote."""

    started_ms: int
    """By the wall clock. If that was set back, just after the start of the directory's previous
    process."""
    incarnation: int
    recovery: int
    """The number of the directory's last forced recovery, or 0 if there was none."""
    first_round: int
    """The write-ahead log ended at this group commit when the process started."""
    last_round: int
    """The last group commit that the process is known to have made durable."""
    has_voted: bool = False
    """True if the process has voted in a group that has other voters."""
    is_catching_up: bool = False
    """True while the process must not vote, because another has run on a copy of its data directory
    at the same time. Only the node itself stores this flag; peers drop it."""

    @property
    def key(self) -> tuple[int, int]:
        """Return a key that is the same for this process in every node's records, and that sorts
        processes by their start."""
        return self.started_ms, self.incarnation


Timeline = tuple[TimelineRun, ...]
"""A timeline lists the processes that have run on one data directory, in the order of their
starts."""


def merged(timeline: Timeline, news: Iterable[TimelineRun]) -> Timeline:
    """Merge two lists of the processes that have run on one data directory. A process that is in
    both gets the higher last group commit, and counts as having voted if either list says so."""
    runs = {run.key: run for run in timeline}
    for run in news:
        known = runs.get(run.key)
        if known is None:
            runs[run.key] = run._replace(is_catching_up=False)
        elif known != run:
            runs[run.key] = known._replace(
                last_round=max(known.last_round, run.last_round),
                has_voted=known.has_voted or run.has_voted,
            )
    return tuple([runs[key] for key in sorted(runs)])


def on_copies(timeline: Timeline) -> list[TimelineRun]:
    """Return the processes in `timeline` that started on a copy of the data directory. Such a
    process found fewer group commits in the write-ahead log than an earlier process had written."""
    written: dict[int, int] = {}
    found = []
    for run in timeline:
        if run.first_round < written.get(run.recovery, 0):
            found.append(run)
        else:
            written[run.recovery] = run.last_round
    return found


def revealed(timeline: Timeline, news: Iterable[TimelineRun]) -> list[TimelineRun]:
    """Return the processes that `news` newly exposes as having started on a copy of a data
    directory. `timeline` and `news` are two nodes' lists of the processes on that directory; those
    that `timeline` alone exposes are left out."""
    known = {run.key for run in on_copies(timeline)}
    return [run for run in on_copies(merged(timeline, news)) if run.key not in known]


def among(runs: Iterable[TimelineRun], timeline: Timeline) -> list[TimelineRun]:
    """Return those of the process records `runs` whose process is also listed in `timeline`, even
    if its progress differs there."""
    keys = {run.key for run in timeline}
    return [run for run in runs if run.key in keys]


def latest(timeline: Timeline) -> Timeline:
    """Reduce a list of the processes on a data directory to the latest one that did not start on a
    copy. The handshake message carries only this for each other node, to save space."""
    copies = on_copies(timeline)
    return tuple([run for run in timeline if run not in copies][-1:])


def continued(timeline: Timeline, run: TimelineRun) -> Timeline:
    """Return the list of processes that have run on this node's data directory, with `run`, the
    process that is starting now, appended.

    The previous process is recorded as having ended at the group commit where this one begins. The
    new one is sorted last whatever the clock says, or an ordinary restart would look like a start
    on a copy.
    """
    if not (previous := latest(timeline)):
        return (run,)
    run = run._replace(
        started_ms=max(run.started_ms, timeline[-1].started_ms + 1),
        is_catching_up=previous[0].is_catching_up,
    )
    # After a recovery, that has written the last group commits.
    if previous[0].recovery == run.recovery:
        timeline = merged(timeline, [previous[0]._replace(last_round=run.first_round)])
    return shortened((*timeline, run))


def shortened(timeline: Timeline) -> Timeline:
    """Trim a list of the processes that have run on a data directory to the latest `RUNS_MAX`. If
    the result would begin with processes that started on a copy of the directory, those are dropped
    too: without the earlier processes, they could no longer be recognized as copies."""
    if len(timeline) <= RUNS_MAX:
        return timeline
    return tuple(dropwhile(on_copies(timeline).__contains__, timeline[-RUNS_MAX:]))


def encoded_bytes(timeline: Timeline) -> int:
    """Return how many bytes `encode` needs for one data directory's list of processes."""
    return _HEAD.size + len(timeline) * _RUN.size


def encode(timelines: Mapping[ReplicaId, Timeline]) -> bytes:
    """Serialize, for each replica, the list of processes that have run on its data directory. The
    format is used in handshakes, in TIMELINES frames and in the write-ahead log."""
    parts = []
    for replica, timeline in timelines.items():
        parts.append(_HEAD.pack(*replica, len(timeline)))
        parts += [_RUN.pack(*run) for run in timeline]
    return b"".join(parts)


def decode(data: bytes) -> dict[ReplicaId, Timeline]:
    """Decode the output of `encode`: for each replica, the list of processes that have run on its
    data directory. Raises PeerFault for malformed data."""
    timelines: dict[ReplicaId, Timeline] = {}
    position = 0
    try:
        while position < len(data):
            node, directory, count = _HEAD.unpack_from(data, position)
            position += _HEAD.size
            starts = range(position, position + count * _RUN.size, _RUN.size)
            runs = [TimelineRun(*_RUN.unpack_from(data, start)) for start in starts]
            timelines[ReplicaId(node, directory)] = shortened(tuple(sorted(runs)))
            position += count * _RUN.size
    except StructError as error:
        raise PeerFault(f"unreadable timelines: {error}") from error
    return timelines
