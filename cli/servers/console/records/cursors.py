"""Encode the progress of a record search as a string that fits into a URL."""

import base64
import hashlib
import zlib
from collections.abc import Mapping
from typing import Annotated, Final, NamedTuple

import msgspec

from cli.servers.console.records.scan import ScanSpan

CHARACTERS_MAX: Final = 2000
"""A longer cursor, as for hundreds of partitions, stays in the console, and the URL has its
hash."""
KEPT_MAX: Final = 32
_NAMED: Final = "~"
_BYTES_MAX: Final = 8 * 1024 * 1024
_Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
_Window = Annotated[int, msgspec.Meta(ge=1, le=2**62)]


class DeletedOffsets(NamedTuple):
    """The offsets of a partition that were deleted before a search had read them. They lie between
    `first` and `last`, and may be fewer than all of those."""

    first: _Number
    last: _Number
    size: _Number

    def __str__(self) -> str:
        if self.size == 1:
            return f"offset {self.first:,}"
        if self.size == self.last - self.first + 1:
            return f"offsets {self.first:,} to {self.last:,}"
        return f"{self.size:,} offsets between {self.first:,} and {self.last:,}"


_DECODER: Final = msgspec.json.Decoder(
    tuple[
        int,
        dict[int, tuple[_Number, _Number, _Window]],
        frozenset[int],
        Annotated[int, msgspec.Meta(ge=0, lt=10**13)],
        dict[int, tuple[_Number, _Number]],
        str,
        _Number,
        dict[int, DeletedOffsets],
    ]
)


class Cursor(NamedTuple):
    """A cursor lets the browser continue a search of a topic's records in its next request. It
    holds the range of offsets that is still unread in each partition."""

    total: int
    """The number of offsets that the search had to read when it began."""
    spans: dict[int, ScanSpan]
    unknown: frozenset[int] = frozenset()
    """The partitions whose range is not known yet, because ListOffsets has failed so far."""
    began_ms: int = 0
    """Times such as `15m` count back from here, in all of the search's requests."""
    whole: Mapping[int, tuple[int, int]] = {}
    """The range of all offsets that the search covers in each partition, read or not."""
    topic_id: str = ""
    """The offsets mean nothing in a later topic of the same name."""
    found: int = 0
    """The number of records that the search has returned so far."""
    deleted: Mapping[int, DeletedOffsets] = {}


def with_deleted(
    earlier: Mapping[int, DeletedOffsets], more: Mapping[int, range]
) -> dict[int, DeletedOffsets]:
    """Add a range of deleted offsets for each partition. Deletions only move forward."""
    found = dict(earlier)
    for number, offsets in more.items():
        if offsets:
            first, _, size = found.get(number, (offsets.start, 0, 0))
            found[number] = DeletedOffsets(first, offsets[-1], size + len(offsets))
    return found


def encode(cursor: Cursor, kept: dict[str, str]) -> str:
    """Encode a cursor for a URL. A long one is stored in `kept`, the user's cache of cursors."""
    text = base64.urlsafe_b64encode(zlib.compress(msgspec.json.encode(cursor), 1)).decode()
    if len(text) <= CHARACTERS_MAX:
        return text
    name = _NAMED + hashlib.sha256(text.encode()).hexdigest()[:32]
    kept.pop(name, None)
    kept[name] = text
    if len(kept) > KEPT_MAX:
        del kept[next(iter(kept))]
    return name


def decode(text: str, kept: dict[str, str]) -> Cursor | None:
    """Decode a cursor, or return None if the text is invalid or was evicted from `kept`."""
    try:
        packed = base64.urlsafe_b64decode(kept.get(text, "") if text.startswith(_NAMED) else text)
        fields = _DECODER.decode(zlib.decompressobj().decompress(packed, _BYTES_MAX))
    except ValueError, zlib.error, msgspec.DecodeError:
        return None
    return Cursor(fields[0], {n: ScanSpan(*span) for n, span in fields[1].items()}, *fields[2:])
