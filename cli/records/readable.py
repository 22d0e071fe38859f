"""Converts keys and values to readable forms, which the console shows and filters search."""

import json
import re
from typing import Final

_ESCAPE: Final = re.compile(
    r"\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|[\"\\/bfnrt])"
)


def integer(data: bytes) -> int | None:
    """Decode bytes that look like the output of Java's Integer or Long serializer, or return
    None."""
    if len(data) not in (4, 8) or not data.startswith((b"\0", b"\xff\xff")):
        return None
    return int.from_bytes(data, signed=True)


def lowered(text: str) -> str:
    """Return the text in lower case, with one form of sigma. Its form depends on the next letter,
    so a part of a word would otherwise not be found in the word."""
    return text.lower().replace("\u03c2", "\u03c3")


def without_needless_escapes(text: str) -> str:
    """Replace JSON's escapes of visible characters, such as `ü`, with the characters themselves.
    Quotes, backslashes and invisible characters stay escaped."""
    return _ESCAPE.sub(_if_visible, text)


def unescaped(text: str) -> str:
    """Replace all of JSON's escapes with their characters. The result may no longer be valid
    JSON."""
    return _ESCAPE.sub(_character, text)


def _character(escape: re.Match[str]) -> str:
    return str(json.loads(f'"{escape[0]}"'))


def _if_visible(escape: re.Match[str]) -> str:
    character = _character(escape)
    return character if character.isprintable() and character not in '"\\' else escape[0]
