"""The frames between engines that are not one group's messages.

All frames share the head of `raftlog.codec`: u32 length, version byte, type byte. Types below
64 are Raft messages and belong to the codec; the ones here concern the connection as a whole.
"""

from __future__ import annotations

from struct import Struct

from raftlog.codec import VERSION
from raftlog.errors import PeerFault
from raftlog.messages import AppendRequest, Message, SnapshotChunk
from raftlog.types import Buffer, EntryKind

RAFT = 0
"""The result of `kind` for every Raft message."""
HEARTBEAT = 64
HEARTBEAT_REPLY = 65
APP = 66
"""Opaque to raftlog: the embedding application's own traffic."""
OFFLINE = 67
"""The sender's offline groups; see `heartbeats.encode_offline`."""
ROUND = 68
"""The last durable group commit of the sender's write-ahead log; see `identities`."""
DUPLICATE_NODE = 69
"""The address of a second process with the receiver's node id, which the sender has refused."""
TIMELINES = 70
"""What the sender knows of the nodes' `timelines`. Only sent to peers whose hello has that
field."""

_HEAD = Struct(">IBB")
_ROUND = Struct(">IBBQ")
_ROUND_BODY = Struct(">Q")
_FIRST_OWN_TYPE = 64


def header(kind: int, body: list[Buffer]) -> bytes:
    """The header of a frame with this body."""
    return _HEAD.pack(2 + sum(map(len, body)), VERSION, kind)


def encode_round(number: int) -> bytes:
    """A whole frame of the type ROUND."""
    return _ROUND.pack(2 + _ROUND_BODY.size, VERSION, ROUND, number)


def decode_round(frame: memoryview) -> int:
    """The number in such a frame (without its length); PeerFault if it has another size."""
    if len(frame) != 2 + _ROUND_BODY.size:
        raise PeerFault("the number of a group commit does not fill its frame")
    number: int = _ROUND_BODY.unpack_from(frame, 2)[0]
    return number


def is_bulk(message: Message) -> bool:
    """True for appends and snapshots: control must not queue behind them.

    An empty append asks for the earlier ones. If it overtook them, they would all be sent again.
    """
    return type(message) is SnapshotChunk or type(message) is AppendRequest


def has_data(message: Message) -> bool:
    """True for a message that adds more than a few bytes to the receiver's log."""
    return type(message) is SnapshotChunk or (
        type(message) is AppendRequest
        and any(entry.kind is EntryKind.DATA for entry in message.entries)
    )


def kind(frame: memoryview) -> int:
    """The type of a received frame (without its length); PeerFault if it is unknown."""
    if len(frame) < 2:
        raise PeerFault(f"frame of {len(frame)} bytes is shorter than its header")
    type_ = frame[1]
    if type_ < _FIRST_OWN_TYPE:
        return RAFT
    if frame[0] != VERSION or type_ > TIMELINES:
        raise PeerFault(f"frame of version {frame[0]} and type {type_}; this node knows neither")
    return type_


def body(frame: memoryview) -> memoryview:
    """The frame without its version and type bytes."""
    return frame[2:]
