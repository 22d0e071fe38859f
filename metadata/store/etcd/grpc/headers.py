"""Decodes the header blocks of gRPC requests, and encodes those of responses.

The server's settings disable HPACK's dynamic table. A block then means the same wherever it occurs,
so its decoded result is cached by its bytes. Only the timeout differs from call to call, so it is
cut out of the cache key.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import quote

from hpack import Decoder, Encoder, HPACKError

from metadata.store.etcd.call import INTERNAL, INVALID_ARGUMENT, UNIMPLEMENTED, GrpcStatus, Method
from metadata.store.etcd.grpc.credit import Credit
from metadata.store.etcd.grpc.frames import Http2ErrorCode, Http2ProtocolError

HEADER_LIST_BYTES_MAX: Final = 16 * 1024
"""A request's headers may have this size, as HTTP/2 counts it. Tokens take the most."""
KEPT_MAX: Final = 64
KEPT_BYTES_MAX: Final = 4096
"""The cache holds up to KEPT_MAX header blocks, each of at most this size."""
FIELD_BYTES: Final = 32
BYTES_PER_CREDIT: Final = 512
"""Decoding a header block that is not cached is charged to the connection's budget against floods
(see `credit`), at one unit for this many bytes. Each header field counts as FIELD_BYTES more. Usual
headers cost less than a finished call adds to the budget."""
STATUS_TEXT_MAX: Final = 1024
"""A longer error message is truncated, because the trailers must fit into one frame."""

TIMEOUT_BYTES_MAX: Final = 9
"""The value of `grpc-timeout` has at most eight digits and a unit."""
_TIMEOUTS: Final = (
    b"\x00\x89\x9a\xca\xc8\xb2\x4d\x49\x4f\x6a\x7f",  # Huffman code, as Go sends it
    b"\x00\x0cgrpc-timeout",
)
"""A literal `grpc-timeout` field begins with one of these byte strings."""
_PSEUDO: Final = frozenset({b":method", b":scheme", b":path", b":authority"})
_REQUIRED: Final = frozenset({b":method", b":scheme", b":path"})
_FORBIDDEN: Final = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"}
)
"""HTTP/2 forbids these connection-specific header fields."""
_CONTENT_TYPES: Final = (b"application/grpc", b"application/grpc+proto")
_PRINTABLE: Final = "".join(map(chr, range(0x20, 0x7F))).replace("%", "")


class Head(NamedTuple):
    """What a request's headers select: a method and credentials, or a refusal."""

    method: Method | None
    refusal: bytes = b""
    """The response's header block if the call is refused; `method` is then None."""
    requires_leader: bool = False
    token: bytes = b""


def _encode(fields: Iterable[tuple[str, str]]) -> bytes:
    """Encode a header block without Huffman coding and without the client's dynamic table."""
    return Encoder().encode([(name, value, True) for name, value in fields], huffman=False)


RESPONSE: Final = _encode([(":status", "200"), ("content-type", "application/grpc")])
"""The header block before a call's first response."""
DONE: Final = _encode([("grpc-status", "0")])
"""The trailers of a successful call."""


@lru_cache(maxsize=256)
def trailers(status: GrpcStatus) -> bytes:
    """Encode the trailers that end a call which has already sent responses."""
    return _encode(_status_fields(status))


@lru_cache(maxsize=256)
def only_trailers(status: GrpcStatus, http_status: int = 200) -> bytes:
    """Encode the single header block that answers a call without responses ("Trailers-Only")."""
    start = [(":status", str(http_status)), ("content-type", "application/grpc")]
    return _encode(start + _status_fields(status))


def _status_fields(status: GrpcStatus) -> list[tuple[str, str]]:
    fields = [("grpc-status", str(status.code))]
    if status.text:
        text = quote(status.text[:STATUS_TEXT_MAX], safe=_PRINTABLE, errors="replace")
        fields.append(("grpc-message", text))
    return fields


class HeadReader:
    """Reads the header blocks of one connection."""

    def __init__(self, methods: Mapping[str, Method], credit: Credit) -> None:
        self._methods = methods
        self._credit = credit
        self._decoder = Decoder(HEADER_LIST_BYTES_MAX)
        self._kept: dict[tuple[bytes, bytes], Head] = {}

    def read(self, block: bytes) -> Head | None:
        """Decode a request's headers, or return None if they are malformed by HTTP/2's rules."""
        parts = _without_timeout(block)
        head = self._kept.get(parts)
        if head is not None:
            return head
        return self._read_new(block, parts)

    def skip(self, block: bytes) -> None:
        """Decode a header block and discard it, because it may change the decoder's state."""
        self._decode(block)

    def _read_new(self, block: bytes, parts: tuple[bytes, bytes]) -> Head | None:
        fields = _checked(self._decode(block))
        if fields is None:
            return None
        head = _head(fields, self._methods)
        if len(block) <= KEPT_BYTES_MAX and self._is_constant(block, parts[0]):
            if len(self._kept) >= KEPT_MAX:
                self._kept.clear()
            self._kept[parts] = head
        return head

    def _decode(self, block: bytes) -> Iterable[tuple[bytes, bytes]]:
        try:
            fields = tuple(self._decoder.decode(block, raw=True))
        except HPACKError as error:
            raise Http2ProtocolError(Http2ErrorCode.COMPRESSION_ERROR, str(error)) from None
        self._credit.spend(1 + (len(block) + FIELD_BYTES * len(fields)) // BYTES_PER_CREDIT)
        resized = b"\x20" <= block[:1] < b"\x40"
        if resized or self._decoder.header_table.dynamic_entries:
            self._kept.clear()  # the same bytes may have another meaning or effect from now on
        return fields

    def _is_constant(self, block: bytes, before: bytes) -> bool:
        """Return whether the block can be cached: it means the same with any other timeout.

        `before` is the part of the block that precedes the timeout.
        """
        if self._decoder.header_table.dynamic_entries:
            return False
        if before == block:
            return True
        try:
            Decoder(HEADER_LIST_BYTES_MAX).decode(before, raw=True)
        except HPACKError:
            return False  # what looks like a timeout is part of another field
        return True


def _without_timeout(block: bytes) -> tuple[bytes, bytes]:
    """Return the parts of a header block before and after its `grpc-timeout` field.

    The server can ignore the timeout, because clients cancel a call when it expires.
    """
    for start in _TIMEOUTS:
        before, _, after = block.partition(start)
        if after and (size := after[0] & 0x7F) < min(len(after), TIMEOUT_BYTES_MAX + 1):
            return before, after[size + 1 :]
    return block, b""


def _checked(fields: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes] | None:
    """Return a request's header fields, or None if they violate RFC 9113, section 8.2 or 8.3."""
    found: dict[bytes, bytes] = {}
    regular = False
    for name, value in fields:
        if name[:1] == b":":
            if regular or name in found or name not in _PSEUDO:
                return None
        else:
            regular = True
            if not name or name != name.lower() or name in _FORBIDDEN:
                return None
        found[name] = value
    if not found.keys() >= _REQUIRED or found.get(b"te", b"trailers") != b"trailers":
        return None
    return found if found[b":path"] else None


def _head(fields: dict[bytes, bytes], methods: Mapping[str, Method]) -> Head:
    kind = fields.get(b"content-type", b"")
    if kind.partition(b";")[0] not in _CONTENT_TYPES:
        text = f'invalid gRPC request content-type "{_text(kind)}"'
        return Head(None, only_trailers(GrpcStatus(INVALID_ARGUMENT, text), 415))
    if fields[b":method"] != b"POST":
        return Head(None, only_trailers(GrpcStatus(INTERNAL, "the method must be POST"), 405))
    encoding = fields.get(b"grpc-encoding", b"identity")
    if encoding not in (b"identity", b"gzip"):
        text = f'grpc: Decompressor is not installed for grpc-encoding "{_text(encoding)}"'
        refusal = only_trailers(GrpcStatus(UNIMPLEMENTED, text))
        return Head(None, refusal + _encode([("grpc-accept-encoding", "gzip")]))
    path = _text(fields[b":path"])
    method = methods.get(path)
    if method is None:
        return Head(None, only_trailers(_unknown(path, methods)))
    token = (fields.get(b"token") or fields.get(b"authorization", b"")).removeprefix(b"Bearer ")
    return Head(method, requires_leader=fields.get(b"hasleader") == b"true", token=token)


def _text(value: bytes) -> str:
    return value[:STATUS_TEXT_MAX].decode("ascii", "replace")


def _unknown(path: str, methods: Mapping[str, Method]) -> GrpcStatus:
    """Return the error for an unknown method, worded as gRPC's servers do; some clients match
    it."""
    service, slash, name = path.removeprefix("/").rpartition("/")
    if not slash:
        return GrpcStatus(UNIMPLEMENTED, f'malformed method name: "{path}"')
    if any(known.startswith(f"/{service}/") for known in methods):
        return GrpcStatus(UNIMPLEMENTED, f"unknown method {name} for service {service}")
    return GrpcStatus(UNIMPLEMENTED, f"unknown service {service}")
