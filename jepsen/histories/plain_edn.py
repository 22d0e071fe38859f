"""Reads plain EDN fast, by turning it into JSON, whose parser is written in C.

Plain EDN has maps, vectors and sets of numbers, keywords, strings, `nil`, `true` and `false`, with
spaces or commas between them. That covers nearly all lines of a history; `edn` reads the others.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final, NoReturn

LEVELS_MAX: Final = 20
CHARACTERS_MAX: Final = 1 << 22
"""The fast parser refuses texts with more characters than this. They go to the general EDN parser,
which stops at the first error instead of processing the whole text."""
_TEXT: Final = re.compile(r'[:"]((?<=:)[^\s,;\\()\[\]{}]++|(?<=")(?:[^"\\]|\\.)*+)"?')
"""Matches a keyword or a string, and captures its text. It never has to search twice: a quote in a
keyword is an error in the JSON, and a string without an end takes the rest."""
_HOLE: Final = "\0"
"""Stands for each keyword or string while the rest is rewritten as JSON."""
_ONLY_BRACKETS: Final = bytes.maketrans(b"{}", b"[]"), bytes(set(range(256)) - set(b"[]{}"))


def values(text: str) -> list[Any] | None:
    """Parse the EDN values in a text, or return None unless it is plain, complete and valid."""
    if len(text) > CHARACTERS_MAX or _HOLE in text:
        return None
    # Cut out keywords and strings, rewrite the punctuation around them, and put them back quoted.
    # `{:f :read}` becomes `{"":["f","read"]}`, which `_collection` turns into a dict.
    parts = _TEXT.split(text + " ")
    frame = _HOLE.join(parts[::2])
    if not parts[-1] or "null" in frame or not _is_flat(frame):
        return None
    frame = frame.replace("#jepsen.history.Op{", "{").replace(",", " ").replace("nil", "null")
    frame = ",".join(frame.split()).replace("[,", "[").replace("{,", "{")
    frame = frame.replace(",]", "]").replace(",}", "}").replace("}", "]}").replace("{", '{"":[')
    parts[::2] = frame.replace('#{"":', '{"#":').split(_HOLE)
    try:
        found: list[Any] = _DECODER.decode("[" + '"'.join(parts) + "]")
    except ValueError:
        return None
    return found


def _is_flat(frame: str) -> bool:
    brackets = frame.encode().translate(*_ONLY_BRACKETS)
    for _ in range(LEVELS_MAX):
        brackets = brackets.replace(b"[]", b"")
    return not brackets


def _collection(found: dict[str, list[Any]]) -> Any:
    """Convert the JSON stand-in `{"": items}` to a dict, and a set's `{"#": items}` to a list."""
    if "#" in found:
        return found["#"]
    items = found[""]
    return dict(zip(map(str, items[::2]), items[1::2], strict=True))


def _refuse(name: str) -> NoReturn:
    raise ValueError(name)


_DECODER: Final = json.JSONDecoder(object_hook=_collection, parse_constant=_refuse, strict=False)
