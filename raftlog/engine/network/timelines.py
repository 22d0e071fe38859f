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

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import dropwhile
from struct import Struct
from struct import error as StructError
from typing import Final, NamedTuple

from raftlog.errors import PeerFault
from raftlog.types import ReplicaId

RUNS_MAX: Final = 20
"""So many of a directory's latest runs are kept. They have to fit into a hello."""
_RUN: Final = Struct(">QqIQQ??")
_HEAD: Final = Struct(">i16sB")


class TimelineRun(NamedTuple):
    """One process on a data directory, from its start to its end."""

    started_ms: int
    """The time of its start, or just after that of the previous run if the clock was set back."""
    incarnation: int
    recovery: int
    """The number of the directory's recovery id; 0 if it has none."""
    first_round: int
    """The last group commit of the write-ahead log that it has found."""
    last_round: int
    """The last group commit that it is known to have made durable."""
    has_voted: bool = False
    """It has voted in a group that has other members."""
    is_catching_up: bool = False
    """It must not vote yet, because a clone has run beside it. Only its own directory has this."""

    @property
    def key(self) -> tuple[int, int]:
        """This is equal in all views of one run, and orders the runs by their starts."""
        return self.started_ms, self.incarnation


Timeline = tuple[TimelineRun, ...]
"""The runs are in the order of their starts."""


def merged(timeline: Timeline, news: Iterable[TimelineRun]) -> Timeline:
    """The union of two views of a directory, with the more advanced view of each run."""
    runs = {run.key: run for run in timeline}
    for run in news:
        known = runs.get(run.key, run._replace(is_catching_up=False))
        runs[run.key] = known._replace(
            last_round=max(known.last_round, run.last_round),
            has_voted=known.has_voted or run.has_voted,
        )
    return tuple([runs[key] for key in sorted(runs)])


def on_copies(timeline: Timeline) -> list[TimelineRun]:
    """The runs that began on a copy, because an earlier run has written more than they found."""
    written: dict[int, int] = {}
    found = []
    for run in timeline:
        if run.first_round < written.get(run.recovery, 0):
            found.append(run)
        else:
            written[run.recovery] = run.last_round
    return found


def revealed(timeline: Timeline, news: Iterable[TimelineRun]) -> list[TimelineRun]:
    """The runs on copies that `timeline` alone does not show."""
    known = {run.key for run in on_copies(timeline)}
    return [run for run in on_copies(merged(timeline, news)) if run.key not in known]


def among(runs: Iterable[TimelineRun], timeline: Timeline) -> list[TimelineRun]:
    """Those of `runs` that `timeline` has too, in any state."""
    keys = {run.key for run in timeline}
    return [run for run in runs if run.key in keys]


def latest(timeline: Timeline) -> Timeline:
    """Only the latest run that did not begin on a copy. A hello has it in place of the timeline."""
    copies = on_copies(timeline)
    return tuple([run for run in timeline if run not in copies][-1:])


def continued(timeline: Timeline, run: TimelineRun) -> Timeline:
    """A directory's own timeline with the run that begins now.

    The previous run has ended where this one begins. The new run is sorted last whatever the clock
    says, or an ordinary restart would look like a copy.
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
    """The latest RUNS_MAX runs. One that began on a copy goes with the run that shows this."""
    if len(timeline) <= RUNS_MAX:
        return timeline
    return tuple(dropwhile(on_copies(timeline).__contains__, timeline[-RUNS_MAX:]))


def encoded_bytes(timeline: Timeline) -> int:
    """The size that `encode` needs for one timeline."""
    return _HEAD.size + len(timeline) * _RUN.size


def encode(timelines: Mapping[ReplicaId, Timeline]) -> bytes:
    """The format of hellos, of frames and of the write-ahead log's control records."""
    parts = []
    for replica, timeline in timelines.items():
        parts.append(_HEAD.pack(*replica, len(timeline)))
        parts += [_RUN.pack(*run) for run in timeline]
    return b"".join(parts)


def decode(data: bytes) -> dict[ReplicaId, Timeline]:
    """The inverse of `encode`. Raises PeerFault for other data."""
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
