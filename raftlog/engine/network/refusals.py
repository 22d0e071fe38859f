"""Decides from the two hellos of a connection whether a process must be refused.

These are pure functions. `identities` explains the rules, and acts on the results.
"""

from __future__ import annotations

from enum import Enum

from raftlog.engine.network import timelines
from raftlog.engine.network.handshake import Hello, PeerProcess
from raftlog.engine.network.timelines import Timeline


class PeerRefusal(Enum):
    """This is the reason for which a node's process is not allowed to connect."""

    STALE_DIRECTORY = "old_copy"  # the released spelling
    DUPLICATE_NODE = "twin"  # the released spelling
    ACCUSER = "accuser"
    """The process is itself a duplicate or stale, and claims that this node is stale."""
    FORK = "fork"
    """The process is on the other side of a fork: copies of one directory have both taken part in
    elections."""


def is_stale(hello: Hello, known: PeerProcess | None) -> bool:
    """Return whether the sender of `hello` started with fewer group commits than `known`, another
    process on the same directory, had made durable."""
    return (
        known is not None
        and hello.first_round is not None
        and known.directory == hello.replica.directory
        and known.incarnation != hello.incarnation
        and known.round > hello.first_round
    )


def judge(hello: Hello, other: Hello) -> PeerRefusal | None:
    """Return why the sender of `other` must refuse the directory of `hello`: STALE_DIRECTORY, FORK,
    or None if it need not. Both nodes compute the same result.

    The first row that applies decides:

        Evidence                                                     Result
        ----------------------------------------------------------   ---------------
        the two timelines reveal a run on a copy, which has voted    FORK
        they reveal that this directory's own run began on a copy    STALE_DIRECTORY
        `other` knows of no later group commit, or only a clone's    None
        it knows of one, and the sender of `hello` has voted         FORK
        it knows of one, and the sender of `hello` has not voted     STALE_DIRECTORY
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
    """Return whether `known` is a different process from the sender of `hello`, and still
    responds."""
    return (
        known is not None
        and known.answers
        and (known.directory, known.incarnation) != (hello.replica.directory, hello.incarnation)
    )


def views(hello: Hello, other: Hello) -> tuple[Timeline, Timeline]:
    """Return two views of the timeline of the directory that sent `hello`: its own, and that of the
    sender of `other`."""
    own = (hello.timelines or {}).get(hello.replica, ())
    return own, (other.timelines or {}).get(hello.replica, ()) if own else ()


def is_first(hello: Hello, other: Hello) -> bool:
    """Return whether the sender of `hello` is the original, and the other node has met a process
    that started on a copy of its directory."""
    own, news = views(hello, other)
    return bool(timelines.among(timelines.revealed(own, news), news))
