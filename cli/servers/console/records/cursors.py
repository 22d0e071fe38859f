"""How far a search is, as a word for an address."""

from __future__ import annotations

import base64
import hashlib
import zlib
from typing import Annotated, Final, NamedTuple

import msgspec

from cli.servers.console.records.scan import ScanSpan

CHARACTERS_MAX: Final = 2000
"""A longer one, of hundreds of partitions, stays in the console, and the address has its name."""
KEPT_MAX: Final = 32
_NAMED: Final = "~"
_BYTES_MAX: Final = 8 * 1024 * 1024
_Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
_Window = Annotated[int, msgspec.Meta(ge=1, le=2**62)]
_DECODER: Final = msgspec.json.Decoder(
    tuple[int, dict[int, tuple[_Number, _Number, _Window]], frozenset[int]]
)


class Cursor(NamedTuple):
    """What is left of a search."""

    total: int
    """The number of offsets at its start."""
    spans: dict[int, ScanSpan]
    unknown: frozenset[int] = frozenset()
    """The partitions that have no span yet, because they have not told their offsets."""


def encode(cursor: Cursor, kept: dict[str, str]) -> str:
    """`kept` has the user's long cursors."""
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
    """None if it is no cursor, or one that is not kept any more."""
    try:
        packed = base64.urlsafe_b64decode(kept.get(text, "") if text.startswith(_NAMED) else text)
        total, spans, unknown = _DECODER.decode(zlib.decompressobj().decompress(packed, _BYTES_MAX))
    except (ValueError, zlib.error, msgspec.DecodeError):
        return None
    return Cursor(total, {number: ScanSpan(*span) for number, span in spans.items()}, unknown)
