"""Java's properties: the format of Kafka's `server.properties` and of its clients' files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from metadata.input.files import InvalidFile, Source

PROPERTIES_MAX: Final = 2_000
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")


class Property(NamedTuple):
    """One setting."""

    name: str
    value: str
    """Without white space around it, as Kafka takes it."""
    line: int


def parse_properties(text: str, source: Source) -> list[Property]:
    """The properties of a text from `read_text`, in their order. Of two with one name, the last one
    counts. Unlike in Java, a single word is refused: it is a mistake, and may be a password."""
    import javaproperties

    found = []
    for number, line in _entries(text):
        try:
            pairs = javaproperties.loads(line, object_pairs_hook=list)
        except javaproperties.InvalidUEscapeError:
            cause = "\\u needs four hexadecimal digits; write a backslash as \\\\"
            raise InvalidFile(source, cause, number) from None
        for name, value in pairs:
            if not name or not (value.strip() or line.rstrip().endswith(("=", ":"))):
                raise InvalidFile(source, "this is not key=value", number)
            if _NOT_TEXT.search(name + value):
                raise InvalidFile(source, "an escape with \\u is not a character of text", number)
            found.append(Property(name.strip(), value.strip(), number))
        if len(found) > PROPERTIES_MAX:
            raise InvalidFile(source, f"more than {PROPERTIES_MAX} settings", number)
    return found


def _entries(text: str) -> Iterator[tuple[int, str]]:
    """Each entry on one line, with the number of its first. The library tells no numbers, and its
    time for joining lines is quadratic."""
    parts: list[str] = []
    for number, line in enumerate([*text.split("\n"), ""], 1):
        line = line.lstrip(" \t\f")
        if not parts and (not line.strip() or line.startswith(("#", "!"))):
            continue
        if (len(line) - len(line.rstrip("\\"))) % 2:
            parts.append(line[:-1])
        else:
            yield number - len(parts), "".join([*parts, line])
            parts = []
