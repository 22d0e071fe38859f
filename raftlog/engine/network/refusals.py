"""Decides from the two handshake messages (hellos) of a connection whether a process must be
refused, because it runs on a copy of a data directory or duplicates a node id.

These are pure functions. `identities` explains the rules, and acts on the results.
"""

from enum import Enum

from raftlog.engine.network import timelines
from raftlog.engine.network.handshake import Hello, PeerProcess
from raftlog.engine.network.timelines import Timeline


class PeerRefusal(Enum):
    """Why a node's process is not allowed to connect."""

    STALE_DIRECTORY = "old_copy"  # the released spelling
    DUPLICATE_NODE = "twin"  # the released spelling
    ACCUSER = "accuser"
    """The process claims that this node's data directory is an outdated copy, but itself runs on
    such a copy or duplicates a node id, and so is not believed."""
    FORK = "fork"
    """The process is in a part of the cluster whose history has diverged from this node's, because
    two copies of one data directory have both taken part in elections."""


def is_stale(hello: Hello, known: PeerProcess | None) -> bool:
    """Return whether the sender of `hello` runs on an outdated copy of its data directory: its
    write-ahead log had fewer group commits at startup than `known`, another process with the same
    directory id, had made durable."""
    return (
        known is not None
        and known.directory == hello.replica.directory
        and known.incarnation != hello.incarnation
        and known.round > hello.first_round
    )


def judge(hello: Hello, other: Hello) -> PeerRefusal | None:
    """Return why the node that sent the handshake message `other` must refuse the node that sent
    `hello`, or None if it need not. Both nodes compute the same result.

    STALE_DIRECTORY means that the sender of `hello` runs on an outdated copy of its data directory.
    FORK means that a process on a copy has voted too, so the cluster's histories may have diverged.
    The evidence is what the two nodes know of the processes on that directory, and the first row
    that applies decides:

        Evidence                                                       Result
        ------------------------------------------------------------   ---------------
        some process has started on a copy, and has voted              FORK
        a process in the sender's own list has started on a copy       STALE_DIRECTORY
        `other` knows of no later group commit, except from a copy     None
        it knows of one, and the sender of `hello` has voted           FORK
        it knows of one, and the sender of `hello` has not voted       STALE_DIRECTORY
    """
    own, news = views(hello, other)
    copies = timelines.revealed(own, news)
    if any(run.has_voted for run in copies):
        return PeerRefusal.FORK
    if any(run.recovery == own[-1].recovery for run in timelines.among(copies, own)):
        return PeerRefusal.STALE_DIRECTORY
    clones = {run.incarnation for run in timelines.on_copies(timelines.merged(own, news))}
    if other.knows is None or other.knows.incarnation in clones or not is_stale(hello, other.knows):
        return None
    has_voted = any(run.has_voted for run in own if run.incarnation == hello.incarnation)
    return PeerRefusal.FORK if has_voted else PeerRefusal.STALE_DIRECTORY


def is_duplicate(hello: Hello, known: PeerProcess | None) -> bool:
    """Return whether the sender of `hello` duplicates a node id: `known`, the last process seen
    with that id, is a different one and still responds."""
    return (
        known is not None
        and known.answers
        and (known.directory, known.incarnation) != (hello.replica.directory, hello.incarnation)
    )


def views(hello: Hello, other: Hello) -> tuple[Timeline, Timeline]:
    """Return two lists of the processes that have run on the data directory of the sender of
    `hello`: the one that it reports itself, and the one that the sender of `other` reports."""
    own = hello.timelines.get(hello.replica, ())
    return own, other.timelines.get(hello.replica, ()) if own else ()


def is_first(hello: Hello, other: Hello) -> bool:
    """Return whether the sender of the handshake message `hello` runs on the original of a copied
    data directory, and the sender of `other` has met a process that started on the copy."""
    own, news = views(hello, other)
    return bool(timelines.among(timelines.revealed(own, news), news))
