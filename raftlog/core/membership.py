"""Tracks which configuration of voters and learners is active, and encodes configurations.

A configuration is active as soon as its entry is appended, committed or not. If the entry is
truncated, the previous configuration is active again (Raft paper, section 6; dissertation, 4.1).
"""

import struct
from collections.abc import Sequence
from functools import lru_cache

from raftlog.errors import CorruptLog, PeerFault
from raftlog.types import Configuration, ReplicaId, shared_replica_id

MAX_MEMBERS = 255
"""The encoding allows at most this many replicas in each list of a configuration."""

SHARED_MAX = 256
"""The number of cached configurations, encoded and decoded. Thousands of groups may have the same
one."""

_VERSION = 1
_MEMBER = struct.Struct(">IB")


class RaftMembership:
    """Holds the configuration of a log's snapshot, and those of all later CONFIG entries. The
    newest one is active."""

    __slots__ = ("_history", "active", "index")

    def __init__(self, base: Configuration, later: Sequence[tuple[int, Configuration]]) -> None:
        self._history: list[tuple[int, Configuration]] = [(0, base), *later]
        self.active = self._history[-1][1]
        self.index = self._history[-1][0]
        """The entry at this index holds the active configuration. It is 0 if the configuration
        comes from the snapshot or from the group's creation."""

    def append(self, index: int, configuration: Configuration) -> None:
        """Activate `configuration`, whose entry was just appended at `index`."""
        self._history.append((index, configuration))
        self.index, self.active = index, configuration

    @property
    def previous(self) -> Configuration:
        """Return the configuration before the active one, or the active one if the earlier one is
        compacted."""
        return self._history[max(0, len(self._history) - 2)][1]

    def at(self, index: int) -> Configuration:
        """Return the configuration that was active at `index`, which must not be below the
        snapshot."""
        for first, configuration in reversed(self._history):
            if first <= index:
                return configuration
        return self._history[0][1]

    def truncate(self, first: int) -> None:
        """Forget the configurations of entry `first` and later entries, which were truncated, and
        activate the one before them."""
        while len(self._history) > 1 and self._history[-1][0] >= first:
            self._history.pop()
        self.index, self.active = self._history[-1]

    def compact(self, index: int, configuration: Configuration) -> None:
        """Replace the configurations up to `index` by `configuration`, which a snapshot at that
        index holds."""
        later = [item for item in self._history[1:] if item[0] > index]
        self._history = [(0, configuration), *later]
        self.index, self.active = self._history[-1]


def voters_of(configuration: Configuration) -> tuple[ReplicaId, ...]:
    """Return all voters, including the outgoing ones of a joint configuration, once each and in a
    fixed order."""
    if not configuration.outgoing:
        return configuration.voters
    return tuple(dict.fromkeys(configuration.voters + configuration.outgoing))


def members_of(configuration: Configuration) -> tuple[ReplicaId, ...]:
    """Return all voters and learners, once each and in a fixed order."""
    if not configuration.learners:
        return voters_of(configuration)
    return tuple(dict.fromkeys(voters_of(configuration) + configuration.learners))


@lru_cache(maxsize=SHARED_MAX)
def encode_configuration(configuration: Configuration) -> bytes:
    """Encode the payload of a CONFIG entry: a version byte, then the lists of voters, outgoing
    voters and learners."""
    parts = [bytes((_VERSION,))]
    for members in configuration:
        if len(members) > MAX_MEMBERS:
            raise ValueError(
                f"a configuration lists at most {MAX_MEMBERS} replicas, not {len(members)}"
            )
        parts.append(bytes((len(members),)))
        for member in members:
            parts.append(_MEMBER.pack(member.node, len(member.directory)) + member.directory)
    return b"".join(parts)


@lru_cache(maxsize=SHARED_MAX)
def decode_configuration(payload: bytes) -> Configuration:
    """Decode the payload of a CONFIG entry. Raises ValueError if it is malformed."""
    if payload[:1] != bytes((_VERSION,)):
        raise ValueError("the data is not a configuration of Raft members in a known version")
    try:
        at = 1
        lists: list[tuple[ReplicaId, ...]] = []
        for _ in range(3):
            members, at = _decode_members(payload, at)
            lists.append(members)
    except struct.error, IndexError:
        raise ValueError("the encoded Raft configuration ends too early") from None
    if at != len(payload):
        raise ValueError(f"{len(payload) - at} bytes follow a configuration")
    return Configuration(*lists)


def _decode_members(payload: bytes, at: int) -> tuple[tuple[ReplicaId, ...], int]:
    count = payload[at]
    at += 1
    members = []
    for _ in range(count):
        node, length = _MEMBER.unpack_from(payload, at)
        at += _MEMBER.size
        if at + length > len(payload):
            raise IndexError(at)
        members.append(shared_replica_id(node, payload[at : at + length]))
        at += length
    return tuple(members), at


def configuration_from_peer(index: int, payload: bytes) -> Configuration:
    """Decode the CONFIG entry at `index` that a leader has sent. Raises PeerFault if it is
    malformed."""
    try:
        return decode_configuration(payload)
    except ValueError as error:
        raise PeerFault(f"CONFIG entry {index} cannot be read: {error}") from None


def configuration_from_disk(index: int, payload: bytes) -> Configuration:
    """Decode the CONFIG entry at `index` of this node's own log. Raises CorruptLog if it is
    malformed."""
    try:
        return decode_configuration(payload)
    except ValueError as error:
        raise CorruptLog(f"CONFIG entry {index} cannot be read: {error}") from None
