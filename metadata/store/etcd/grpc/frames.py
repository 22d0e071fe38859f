"""HTTP/2's frame types, flags and errors, and builders of frames (RFC 9113)."""

from enum import IntEnum
from struct import Struct
from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
"""Every HTTP/2 client begins its connection with these bytes."""
HEAD_BYTES: Final = 9
FRAME_BYTES_MAX: Final = 16_384
"""A frame's payload has at most this size in both directions, which is HTTP/2's default. It also
applies to clients that accept larger frames, so that calls take turns often."""
WINDOW_MAX: Final = 2**31 - 1

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY = range(8)
WINDOW_UPDATE, CONTINUATION = 8, 9

ACK = END_STREAM = 0x1
END_HEADERS = 0x4
PADDED = 0x8
HAS_PRIORITY = 0x20

HEADER_TABLE_SIZE, ENABLE_PUSH, MAX_CONCURRENT_STREAMS = 1, 2, 3
INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = 4, 5, 6

_HEAD: Final = Struct(">HBBBL")
read_head: Final = _HEAD.unpack_from
"""Returns (size >> 8, size & 255, type, flags, stream)."""
_SETTING: Final = Struct(">HL")
read_settings: Final = _SETTING.iter_unpack


class Http2ErrorCode(IntEnum):
    """The reason in a RST_STREAM or GOAWAY frame."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class Http2ProtocolError(Exception):
    """The client violated HTTP/2 or a limit so badly that the connection must close."""

    def __init__(self, code: Http2ErrorCode, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def violation(text: str) -> Http2ProtocolError:
    """Return an exception with HTTP/2's general code PROTOCOL_ERROR."""
    return Http2ProtocolError(Http2ErrorCode.PROTOCOL_ERROR, text)


def head(size: int, kind: int, flags: int, stream: int) -> bytes:
    """Build the nine bytes that precede a frame's payload of `size` bytes."""
    return _HEAD.pack(size >> 8, size & 255, kind, flags, stream)


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """Build a whole frame: its head and its payload."""
    return head(len(payload), kind, flags, stream) + payload


def settings(values: dict[int, int]) -> bytes:
    """Build the SETTINGS frame that announces the server's limits."""
    return frame(SETTINGS, 0, 0, b"".join(_SETTING.pack(*each) for each in values.items()))


def check_setting(key: int, value: int) -> None:
    """Raise Http2ProtocolError if the value is outside of the protocol's range."""
    if key == INITIAL_WINDOW_SIZE and value > WINDOW_MAX:
        raise Http2ProtocolError(
            Http2ErrorCode.FLOW_CONTROL_ERROR, "the initial window is too large"
        )
    if (key == ENABLE_PUSH and value > 1) or (
        key == MAX_FRAME_SIZE and not FRAME_BYTES_MAX <= value < 2**24
    ):
        raise violation(f"setting {key} is {value}")


def reset(stream: int, code: Http2ErrorCode) -> bytes:
    """Build the RST_STREAM frame that aborts a stream."""
    return frame(RST_STREAM, 0, stream, code.to_bytes(4))


def go_away(last_stream: int, code: Http2ErrorCode, text: str) -> bytes:
    """Build the GOAWAY frame that announces the end of the connection."""
    return frame(GOAWAY, 0, 0, last_stream.to_bytes(4) + code.to_bytes(4) + text.encode())


def window_update(stream: int, size: int) -> bytes:
    """Build a WINDOW_UPDATE that allows `size` more bytes. Stream 0 means the connection."""
    return frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4))


def without_padding(flags: int, payload: bytes) -> bytes:
    """Return the content of a DATA or HEADERS frame, without its padding and priority."""
    end = len(payload)
    start = 0
    if flags & PADDED:
        start = 1
        end -= payload[0] if payload else 1
    if flags & HAS_PRIORITY:
        start += 5
    if start > end:
        raise violation("the frame has more padding than payload")
    return payload[start:end]
