"""Defines the frames between engines that are not one group's Raft messages.

All frames share the head of `raftlog.codec`: u32 length, version byte, type byte. Types below 64
are Raft messages and belong to the codec; the ones here concern the connection as a whole.
"""

from struct import Struct

from raftlog.codec import VERSION
from raftlog.errors import PeerFault
from raftlog.messages import AppendRequest, Message, SnapshotChunk
from raftlog.types import Buffer, EntryKind

RAFT = 0
"""The function `kind`, which classifies received frames, returns this value for every Raft message,
whatever its type byte."""
HEARTBEAT = 64
HEARTBEAT_REPLY = 65
APP = 66
"""A frame of this type carries the embedding application's own traffic, which raftlog does not
interpret."""
OFFLINE = 67
"""A frame of this type lists the groups that are offline on its sender. See
`heartbeats.encode_offline`."""
ROUND = 68
"""A frame of this type has the number of the last durable group commit in its sender's write-ahead
log. The receiver remembers it, to recognize an older copy of the sender's disk later (see
`identities`)."""
DUPLICATE_NODE = 69
"""A frame of this type warns its receiver of a second process with the same node id, and gives that
process's address."""
TIMELINES = 70
"""A frame of this type has what the sender knows about the processes that have run on each node's
data directory (see `timelines`). It is sent only to peers whose handshake shows that they support
it."""

_HEAD = Struct(">IBB")
_ROUND = Struct(">IBBQ")
_ROUND_BODY = Struct(">Q")
_FIRST_OWN_TYPE = 64


def header(kind: int, body: list[Buffer]) -> bytes:
    """Return the length, version and type bytes that precede `body` in a frame."""
    return _HEAD.pack(2 + sum(map(len, body)), VERSION, kind)


def encode_round(number: int) -> bytes:
    """Encode a whole ROUND frame, which tells a peer that this node's write-ahead log is durable up
    to the group commit `number`."""
    return _ROUND.pack(2 + _ROUND_BODY.size, VERSION, ROUND, number)


def decode_round(frame: memoryview) -> int:
    """Decode a ROUND frame, given without its length prefix, and return the number of the last
    durable group commit in its sender's write-ahead log. Raises PeerFault if the size is wrong."""
    if len(frame) != 2 + _ROUND_BODY.size:
        raise PeerFault(
            f"a peer's frame with the number of a group commit has the wrong size, {len(frame)} "
            "bytes"
        )
    number: int = _ROUND_BODY.unpack_from(frame, 2)[0]
    return number


def is_bulk(message: Message) -> bool:
    """Return whether `message` takes the connection for bulk data, so that votes and heartbeats
    need not queue behind it.

    That holds for snapshot chunks and all appends. An empty append checks that the earlier ones
    have arrived: if it overtook them, they would all be sent again.
    """
    return type(message) is SnapshotChunk or type(message) is AppendRequest


def has_data(message: Message) -> bool:
    """Return whether `message` is a snapshot chunk or has DATA entries, and so may add much to the
    receiver's log."""
    return type(message) is SnapshotChunk or (
        type(message) is AppendRequest
        and any(entry.kind is EntryKind.DATA for entry in message.entries)
    )


def kind(frame: memoryview) -> int:
    """Return the type of a received frame, given without its length prefix. Raises PeerFault if the
    type is unknown."""
    if len(frame) < 2:
        raise PeerFault(f"frame of {len(frame)} bytes is shorter than its header")
    type_ = frame[1]
    if type_ < _FIRST_OWN_TYPE:
        return RAFT
    if frame[0] != VERSION or type_ > TIMELINES:
        raise PeerFault(
            f"a peer sent a frame of version {frame[0]} and type {type_}, a combination that this "
            "node does not know"
        )
    return type_


def body(frame: memoryview) -> memoryview:
    """Return the frame without its version and type bytes."""
    return frame[2:]
