"""The reasons to keep out a process, as pure functions of the two hellos of a connection.

`identities` explains the rules, and acts on the results.
"""

from __future__ import annotations

from enum import Enum

from raftlog.engine.network import timelines
from raftlog.engine.network.handshake import Hello, PeerProcess
from raftlog.engine.network.timelines import Timeline


class PeerRefusal(Enum):
    """Why a process of a node is kept out."""

    STALE_DIRECTORY = "old_copy"  # the released spelling
    DUPLICATE_NODE = "twin"  # the released spelling
    ACCUSER = "accuser"
    """It is a duplicate or stale node, and takes this node for stale."""
    FORK = "fork"
    """It is on the other side of a fork."""


def is_stale(hello: Hello, known: PeerProcess | None) -> bool:
    """Has the process of `hello` found less in its directory than `known` had made durable?"""
    return (
        known is not None
        and hello.first_round is not None
        and known.directory == hello.replica.directory
        and known.incarnation != hello.incarnation
        and known.round > hello.first_round
    )


def judge(hello: Hello, other: Hello) -> PeerRefusal | None:
    """What the sender of `other` has against the directory of `hello`: STALE_DIRECTORY, FORK or
    nothing. Both nodes come to the same result."""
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
    """Is `known` another process than that of `hello`, and still there?"""
    return (
        known is not None
        and known.answers
        and (known.directory, known.incarnation) != (hello.replica.directory, hello.incarnation)
    )


def views(hello: Hello, other: Hello) -> tuple[Timeline, Timeline]:
    """The timeline of the directory of `hello`, as it has it, and as the other node has it."""
    own = (hello.timelines or {}).get(hello.replica, ())
    return own, (other.timelines or {}).get(hello.replica, ()) if own else ()


def is_first(hello: Hello, other: Hello) -> bool:
    """Has the other node met a process that began on a copy of the directory of `hello`?"""
    own, news = views(hello, other)
    return bool(timelines.among(timelines.revealed(own, news), news))
