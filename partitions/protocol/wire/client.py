"""Encodes a client's requests and decodes the responses, for one connection and without I/O.

The owner of the socket sends the result of `ask` and passes received bytes to `receive`. Several
requests may be in flight, because a broker responds in order.
"""

import struct
from collections import deque
from io import BytesIO
from typing import Final

from partitions.protocol.wire.apikeys import ApiKey
from partitions.protocol.wire.errors import MalformedFrame
from partitions.protocol.wire.frames import decode_response, encode_request
from partitions.protocol.wire.messages import Request, Response
from raftlog.types import Buffer

FRAME_BYTES_MAX: Final = 32 * 1024 * 1024
"""The default limit on a response: enough for the Metadata of half a million partitions."""
_SIZE: Final = struct.Struct(">i")
_ID_MAX: Final = 0x7FFF_FFFF


class Frames:
    """Splits the bytes received on a Kafka connection into frames, which are messages with a 4-byte
    size prefix."""

    __slots__ = ("_bytes_max", "_frame", "_missing", "_prefix")

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._prefix = b""
        """The first bytes of a size prefix whose rest has not arrived."""
        self._frame = BytesIO()
        """A response that has partly arrived. It is allocated at full size, so that it can be
        returned without another copy."""
        self._missing = 0

    @property
    def is_partial(self) -> bool:
        """Return whether a frame has begun to arrive."""
        return self._missing > 0

    def cut(self, data: Buffer) -> list[bytes]:
        """Take received bytes, and return the frames that they complete, without size prefixes.

        An invalid frame size raises MalformedFrame.
        """
        view, frames, at = memoryview(self._prefix + data if self._prefix else data), [], 0
        if self._missing:
            at = self._frame.write(view[: self._missing])
            self._missing -= at
            if self._missing:
                return []
            frames.append(self._frame.getvalue())
            self._frame.close()
        end = len(view)
        while at + _SIZE.size <= end:
            (size,) = _SIZE.unpack_from(view, at)
            if not 0 < size <= self._bytes_max:
                raise MalformedFrame(
                    f"a frame of {size} bytes is announced, which is not a valid size"
                )
            start = at + _SIZE.size
            at = start + size
            if at <= end:
                frames.append(bytes(view[start:at]))
            else:
                self._frame = BytesIO(bytes(size))
                self._missing = size - self._frame.write(view[start:])
        self._prefix = bytes(view[at:])
        return frames


class WireClient:
    """Encodes the requests of one connection, and matches the responses to them.

    After a MalformedFrame, the connection must be closed.
    """

    __slots__ = ("_client_id", "_open", "frames", "last_id")

    def __init__(self, client_id: str, answer_bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._client_id = client_id
        self._open: deque[tuple[int, type[Response], int]] = deque()
        self.frames = Frames(answer_bytes_max)
        """Splits received bytes into responses, for callers that decode them one by one."""
        self.last_id = 0
        """The correlation id of the latest request."""

    def ask(self, key: int, version: int, body: Request[Response]) -> bytes:
        """Encode a request as a frame. The caller must send the frames in the order of these
        calls."""
        self.last_id = self.last_id % _ID_MAX + 1
        frame = b"".join(encode_request(key, version, self.last_id, self._client_id, body))
        if key != ApiKey.PRODUCE or getattr(body, "acks", True):  # acks=0 has no response
            self._open.append((self.last_id, body.RESPONSE, version))
        return frame

    def answer(self, frame: Buffer) -> tuple[int, Response]:
        """Decode the next response frame into its correlation id and body, or raise
        MalformedFrame."""
        if not self._open:
            raise MalformedFrame("a response without a request has arrived")
        wanted, kind, version = self._open.popleft()
        answered, body = decode_response(kind, version, frame)
        if answered != wanted:
            raise MalformedFrame(f"a response to request {answered} instead of {wanted}")
        return answered, body

    def receive(self, data: Buffer) -> list[tuple[int, Response]]:
        """Take received bytes, and return (correlation id, body) for each response that they
        complete.

        Invalid bytes raise MalformedFrame.
        """
        return [self.answer(frame) for frame in self.frames.cut(data)]
