"""Encodes coalesced heartbeats: one small frame per peer and interval replaces the Raft heartbeats
of all groups with a steady leader.

A group is *covered* for a follower while this shared heartbeat stands in for its own. Once the
leader has sent the follower one ordinary heartbeat, it adds (group, term) to a list in the next
shared heartbeat. From then on each shared heartbeat carries only that list's length and digest. The
follower keeps the same list, and stops the election timers of the groups in it. When the peer's
heartbeats stop, or a group has another term or leader, the group is uncovered and runs its own
election timer again. In doubt a group is uncovered: covering is an optimisation and never decides
anything.

Lists live as long as one connection. A reply names the groups that the follower does not (or no
longer) hold, and tells whether length and digest agree; on a mismatch the leader starts over with a
heartbeat marked `fresh`. With many groups, that one has the whole list, so that no group has to
restart its timer.

A heartbeat may end with the commit indexes of covered groups (`commits`).
"""

import struct
from collections.abc import Iterable, Sequence
from itertools import starmap
from typing import NamedTuple

from raftlog.errors import PeerFault
from raftlog.types import Buffer

ADDITIONS_MAX = 65_535
"""One heartbeat between two nodes replaces the Raft heartbeats of many groups. Each such heartbeat
adds at most this many groups, and later ones add the rest. The limit is high, because a group that
keeps sending its own heartbeats costs more than one that is added."""
COMMITS_MAX = 1_000
"""One heartbeat carries at most this many commit indexes, and later ones carry the rest."""
REMOVALS_MAX = 65_535
"""One shared heartbeat, or its reply, removes at most this many groups from the list of those that
it stands in for, because the frame counts them in 16 bits. With more, the list is cleared, and all
its groups restart their own timers."""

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
    """Holds the Raft groups whose own heartbeats are replaced by the one heartbeat between two
    nodes, each with its term. Both nodes keep such a set, and compare them by a digest."""

    __slots__ = ("digest", "terms")

    def __init__(self) -> None:
        self.terms: dict[int, int] = {}
        self.digest = 0

    def add(self, group: int, term: int) -> None:
        """Record that the heartbeat between two nodes replaces the Raft heartbeats of `group` in
        `term`, instead of any earlier term."""
        self.discard(group)
        self.terms[group] = term
        self.digest ^= _mix(group, term)

    def discard(self, group: int) -> bool:
        """Record that the heartbeat between two nodes no longer replaces the Raft heartbeats of
        `group`, and return whether it did."""
        term = self.terms.pop(group, None)
        if term is None:
            return False
        self.digest ^= _mix(group, term)
        return True

    def clear(self) -> list[int]:
        """Record that the heartbeat between two nodes no longer replaces the Raft heartbeats of any
        group, and return the groups for which it did."""
        groups = list(self.terms)
        self.terms.clear()
        self.digest = 0
        return groups


class PeerHeartbeat(NamedTuple):
    """One heartbeat between two peers, which stands in for those of many groups.

    It carries the changes to the set of these groups, and the size and digest of the result.
    """

    sequence: int
    fresh: bool
    """True if the receiver must first forget all groups that the sender's heartbeats stood in for,
    and start a new list with `added`."""
    count: int  # type: ignore[assignment]  # takes the name of tuple.count
    digest: int
    added: list[tuple[int, int]]
    """From now on, the sender's heartbeats stand in for the Raft heartbeats of these (group, term)
    pairs too."""
    removed: list[int]
    commits: Sequence[tuple[int, int, int]] = ()
    """Each (group, term, commit index) triple tells the receiver the new commit index of a group
    that it follows, so that the group needs no heartbeat of its own for that."""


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
    """Encode the reply to a shared heartbeat. `agrees` tells whether both nodes have the same list
    of groups that the heartbeat stands in for, and `refused` are the groups that the follower wants
    removed from that list."""
    groups = list(refused)
    return _REPLY.pack(sequence, agrees, len(groups)) + b"".join(map(_GROUP.pack, groups))


def decode_reply(body: Buffer) -> tuple[int, bool, list[int]]:
    """Decode the reply to a heartbeat between two nodes. Return the heartbeat's sequence number,
    whether both nodes agree on the Raft groups whose heartbeats it replaces, and the groups that
    the peer wants removed from those."""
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
    """Decode a frame that lists a peer's offline groups. Return whether it replaces the earlier
    list (rather than continuing it), and the group ids."""
    if len(body) % _GROUP.size != 1 or len(body) > 1 + OFFLINE_MAX * _GROUP.size:
        raise PeerFault(
            "a peer's list of offline groups does not fill its frame exactly, or has too many "
            "groups"
        )
    return bool(body[0]), [group for (group,) in _GROUP.iter_unpack(memoryview(body)[1:])]
