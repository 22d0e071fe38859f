"""Splits a byte stream into frames of the peer protocol; `codec` decodes their content.

A frame is a u32 length, big-endian, and that many bytes. The length is checked before any byte of
the frame is buffered, so that a peer cannot make this node allocate memory for data that it never
sends.
"""

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from raftlog.errors import PeerFault
from raftlog.types import Buffer

PREFIX: Final = Struct(">I")
PREFIX_BYTES: Final = 4
HEADER_BYTES: Final = 2
"""A frame has at least a version byte and a type byte, so none is shorter than this."""
MAX_FRAME_BYTES: Final = 256 * 1024 * 1024
"""By default, longer frames are refused. A transport should set a lower limit that fits its largest
append."""


def frame_bytes(prefix: Buffer, offset: int = 0, *, max_frame_bytes: int = MAX_FRAME_BYTES) -> int:
    """Return the frame length in the 4-byte prefix at `offset`. Raises PeerFault if the length is
    out of bounds."""
    length: int = PREFIX.unpack_from(prefix, offset)[0]
    if not HEADER_BYTES <= length <= max_frame_bytes:
        raise _not_allowed(length, max_frame_bytes)
    return length


def _not_allowed(length: int, max_frame_bytes: int) -> PeerFault:
    return PeerFault(f"frame of {length} bytes; expected {HEADER_BYTES} to {max_frame_bytes}")


def take_frames(
    view: memoryview, take: Callable[[memoryview], None], max_frame_bytes: int
) -> tuple[int, int]:
    """Pass every whole frame of `view`, without its length prefix, to `take`. Raises PeerFault.

    Returns the number of bytes consumed, and the size of the next, incomplete frame with its
    prefix, or 0 if that is not known yet.
    """
    position, end = 0, len(view)
    while end - position >= PREFIX_BYTES:
        length: int = PREFIX.unpack_from(view, position)[0]
        if not HEADER_BYTES <= length <= max_frame_bytes:
            raise _not_allowed(length, max_frame_bytes)
        after = position + PREFIX_BYTES + length
        if after > end:
            return position, after - position
        take(view[position + PREFIX_BYTES : after])
        position = after
    return position, 0


class FrameTaker:
    """Splits one connection's input into frames, and passes each to the callback `take`. A protocol
    violation (PeerFault) is passed to the callback `refuse`, which must close the connection."""

    __slots__ = ("_max_frame_bytes", "_refuse", "_take")

    def __init__(
        self,
        take: Callable[[memoryview], None],
        refuse: Callable[[PeerFault], None],
        max_frame_bytes: int,
    ) -> None:
        self._take = take
        self._refuse = refuse
        self._max_frame_bytes = max_frame_bytes

    def consume(self, view: memoryview) -> tuple[int, int]:
        """Handle all whole frames in `view`, and return the bytes consumed and the size of the next
        frame (0 if unknown). After a PeerFault, all bytes count as consumed."""
        try:
            return take_frames(view, self._take, self._max_frame_bytes)
        except PeerFault as error:
            self._refuse(error)
            return len(view), 0


class FrameSplitter:
    """Splits one stream into frames, and buffers at most one incomplete frame. It cannot be used
    after a PeerFault."""

    __slots__ = ("_max_frame_bytes", "_rest", "_wanted")

    def __init__(self, max_frame_bytes: int = MAX_FRAME_BYTES) -> None:
        self._max_frame_bytes = max_frame_bytes
        self._rest = bytearray()
        self._wanted = PREFIX_BYTES

    def feed(self, data: Buffer) -> Iterator[memoryview]:
        """Yield the frames that `data` completes, without their prefixes.

        Exhaust the iterator before the next call.
        """
        if type(data) is bytes and not self._rest:
            return self._split(memoryview(data))
        self._rest += data
        if len(self._rest) < self._wanted:
            return iter(())
        source, self._rest = bytes(self._rest), bytearray()
        return self._split(memoryview(source))

    @property
    def buffered(self) -> int:
        """Return how many bytes of an incomplete frame are buffered."""
        return len(self._rest)

    def _split(self, view: memoryview) -> Iterator[memoryview]:
        start, end = 0, len(view)
        self._wanted = PREFIX_BYTES
        while end - start >= PREFIX_BYTES:
            length = frame_bytes(view, start, max_frame_bytes=self._max_frame_bytes)
            after = start + PREFIX_BYTES + length
            if after > end:
                self._wanted = PREFIX_BYTES + length
                break
            yield view[start + PREFIX_BYTES : after]
            start = after
        self._rest += view[start:]
