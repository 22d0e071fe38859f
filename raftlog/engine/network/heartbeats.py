"""Coalesced heartbeats: one small frame per peer and interval covers every steady group.

A leader that has sent a follower a heartbeat of the group itself *covers* the group for that
follower: it adds (group, term) to the list of the next peer heartbeat, and from then on each
heartbeat covers all listed groups by their count and a digest. The follower keeps the same list and
stops its election timers for the groups in it; when the peer's heartbeats stop, or when a group has
moved on to another term or leader, the group is uncovered and runs its own election timer again. In
doubt a group is uncovered: covering is an optimisation and never decides anything.

Lists live as long as one connection. An answer names the groups the follower does not (or no
longer) hold, and tells whether count and digest agree; on a mismatch the leader starts over with a
heartbeat marked `fresh`. With many groups, that one has the whole list, so that none has to wake.

A heartbeat may end with the commit indexes of covered groups (`commits`). Earlier releases refuse
such a frame, and read all others.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from itertools import starmap
from typing import NamedTuple

from raftlog.errors import PeerFault
from raftlog.types import Buffer

ADDITIONS_MAX = 65_535
"""One heartbeat adds at most this many groups to the covered list, and later ones add the rest. The
limit is high, because a group that waits costs more than one that is added."""
COMMITS_MAX = 1_000
"""One heartbeat carries at most this many commit indexes, and later ones carry the rest."""
REMOVALS_MAX = 65_535
"""One heartbeat removes, or one reply refuses, at most this many groups, which is all that the
frame can count. With more, the list starts over, and all its groups have to wake."""

_FRESH, _HAS_COMMITS = 1, 2
_HEAD = struct.Struct("<QBIQHH")
_COUNT = struct.Struct("<H")
_COMMIT = struct.Struct("<QIQ")
_PAIR = struct.Struct("<QQ")
_GROUP = struct.Struct("<Q")
_REPLY = struct.Struct("<QBH")
_MASK = 2**64 - 1
OFFLINE_MAX = 8_192
"""One frame lists at most this many offline groups. More take several frames."""


def _mix(group: int, term: int) -> int:
    """Return a 64-bit fingerprint of (group, term), by splitmix64's finalizer. A digest is the xor
    of such fingerprints."""
    x = (group * 0x9E3779B97F4A7C15 + term * 0xC2B2AE3D27D4EB4F) & _MASK
    x = ((x ^ (x >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
    x = ((x ^ (x >> 27)) * 0x94D049BB133111EB) & _MASK
    return x ^ (x >> 31)


class CoveredSet:
    """Holds the groups that a shared heartbeat covers, each with its term, and a digest by which
    two peers compare their sets."""

    __slots__ = ("digest", "terms")

    def __init__(self) -> None:
        self.terms: dict[int, int] = {}
        self.digest = 0

    def add(self, group: int, term: int) -> None:
        """Add `group` with `term`, replacing any earlier term."""
        self.discard(group)
        self.terms[group] = term
        self.digest ^= _mix(group, term)

    def discard(self, group: int) -> bool:
        """Remove `group`, and return whether it was in the set."""
        term = self.terms.pop(group, None)
        if term is None:
            return False
        self.digest ^= _mix(group, term)
        return True

    def clear(self) -> list[int]:
        """Empty the set and return what was in it."""
        groups = list(self.terms)
        self.terms.clear()
        self.digest = 0
        return groups


class PeerHeartbeat(NamedTuple):
    """This one heartbeat between two peers stands in for those of many groups. It carries the
    changes to the set of these groups, and the size and digest of the result."""

    sequence: int
    fresh: bool
    """If this is true, the follower clears its set before it applies `added`."""
    count: int  # type: ignore[assignment]  # takes the name of tuple.count
    digest: int
    added: list[tuple[int, int]]
    """These (group, term) pairs are covered from this heartbeat on."""
    removed: list[int]
    commits: Sequence[tuple[int, int, int]] = ()
    """Each (group, term, commit index) triple gives the follower a covered group's new commit
    index."""


def encode_heartbeat(beat: PeerHeartbeat) -> bytes:
    """Encode the body of a heartbeat frame."""
    sequence, fresh, count, digest, added, removed, commits = beat
    flags = (_FRESH if fresh else 0) | (_HAS_COMMITS if commits else 0)
    parts = [_HEAD.pack(sequence, flags, count, digest, len(added), len(removed))]
    parts.extend(starmap(_PAIR.pack, added))
    parts.extend(map(_GROUP.pack, removed))
    if commits:
        parts.append(_COUNT.pack(len(commits)))
        parts.extend(starmap(_COMMIT.pack, commits))
    return b"".join(parts)


def decode_heartbeat(body: Buffer) -> PeerHeartbeat:
    """Decode the body of a heartbeat frame; PeerFault if the lengths do not add up."""
    if len(body) < _HEAD.size:
        raise PeerFault("peer heartbeat is shorter than its header")
    sequence, flags, count, digest, n_added, n_removed = _HEAD.unpack_from(body)
    middle = _HEAD.size + n_added * _PAIR.size
    end = middle + n_removed * _GROUP.size
    view = memoryview(body)
    commits: Sequence[tuple[int, int, int]] = ()
    if flags & _HAS_COMMITS:
        commits = _decode_commits(view[end:])
    elif len(body) != end:
        raise PeerFault("peer heartbeat's lists do not fill its frame")
    added = list(_PAIR.iter_unpack(view[_HEAD.size : middle]))
    removed = [group for (group,) in _GROUP.iter_unpack(view[middle:end])]
    return PeerHeartbeat(sequence, bool(flags & _FRESH), count, digest, added, removed, commits)


def _decode_commits(view: memoryview) -> list[tuple[int, int, int]]:
    count = _COUNT.unpack_from(view)[0] if len(view) >= _COUNT.size else 0
    if not 0 < count <= COMMITS_MAX or len(view) != _COUNT.size + count * _COMMIT.size:
        raise PeerFault("peer heartbeat's commit indexes do not fill its frame")
    return list(_COMMIT.iter_unpack(view[_COUNT.size :]))


def encode_reply(sequence: int, agrees: bool, refused: Iterable[int]) -> bytes:
    """Encode the reply: whether the sets agree, and the groups that the follower refuses."""
    groups = list(refused)
    return _REPLY.pack(sequence, agrees, len(groups)) + b"".join(map(_GROUP.pack, groups))


def decode_reply(body: Buffer) -> tuple[int, bool, list[int]]:
    """Decode a reply to (sequence, agrees, refused groups)."""
    if len(body) < _REPLY.size:
        raise PeerFault("peer heartbeat reply is shorter than its header")
    sequence, agrees, n_refused = _REPLY.unpack_from(body)
    if len(body) != _REPLY.size + n_refused * _GROUP.size:
        raise PeerFault("peer heartbeat reply's list does not fill its frame")
    view = memoryview(body)[_REPLY.size :]
    return sequence, bool(agrees), [group for (group,) in _GROUP.iter_unpack(view)]


def encode_offline(groups: Iterable[int]) -> list[bytes]:
    """Encode the sender's offline groups, as one or more frame bodies."""
    ids = sorted(groups)
    chunks = [ids[at : at + OFFLINE_MAX] for at in range(0, len(ids), OFFLINE_MAX)] or [[]]
    return [
        bytes([number == 0]) + b"".join(map(_GROUP.pack, chunk))
        for number, chunk in enumerate(chunks)
    ]


def decode_offline(body: Buffer) -> tuple[bool, list[int]]:
    """Decode a frame of offline groups to (true if it starts a new list, groups)."""
    if len(body) % _GROUP.size != 1 or len(body) > 1 + OFFLINE_MAX * _GROUP.size:
        raise PeerFault("a list of offline groups does not fill its frame")
    return bool(body[0]), [group for (group,) in _GROUP.iter_unpack(memoryview(body)[1:])]
