"""Keys and values as people read them. Pages show these forms, and filters search them."""

from __future__ import annotations

import json
import re
from typing import Final

_ESCAPE: Final = re.compile(
    r"\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|[\"\\/bfnrt])"
)


def integer(data: bytes) -> int | None:
    """What Java's serializers of Integer and Long would mean by it, if it looks like theirs."""
    if len(data) not in (4, 8) or not data.startswith((b"\0", b"\xff\xff")):
        return None
    return int.from_bytes(data, signed=True)


def without_needless_escapes(text: str) -> str:
    """The same JSON with `ü` for `\\u00fc`. Quotes and invisible characters stay escaped."""
    return _ESCAPE.sub(_if_visible, text)


def unescaped(text: str) -> str:
    """JSON with the very characters that its strings hold. It may be no JSON any more."""
    return _ESCAPE.sub(_character, text)


def _character(escape: re.Match[str]) -> str:
    return str(json.loads(f'"{escape[0]}"'))


def _if_visible(escape: re.Match[str]) -> str:
    character = _character(escape)
    return character if character.isprintable() and character not in '"\\' else escape[0]
