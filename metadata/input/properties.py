"""Parses Java properties, the format of Kafka's broker and client settings files."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from metadata.input.files import NOT_UTF8, FileKind, InvalidFile, Source, read_text
from metadata.input.text import is_utf8

PROPERTIES_MAX: Final = 2_000
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")


class Property(NamedTuple):
    """One `name=value` entry, with the line where it begins."""

    name: str
    value: str
    """The value has no surrounding white space, because Kafka trims it too."""
    line: int


def read_properties(source: Source, kind: FileKind) -> str:
    """Read the text of a properties file, or raise InvalidFile. Comments need not be UTF-8."""
    text = read_text(source, kind, errors="surrogateescape")
    for number, entry in _entries(text):
        if not is_utf8(entry):
            raise InvalidFile(source, NOT_UTF8, number)
    return text.encode(errors="replace").decode()


def parse_properties(text: str, source: Source) -> list[Property]:
    """Parse the text from `read_properties`, and return its properties in the file's order.

    If a name occurs twice, both are returned and the last one counts. Unlike in Java, a single word
    is refused: it is a mistake, and may be a password.
    """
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
                raise InvalidFile(
                    source, "a \\u escape is not a character that text can hold", number
                )
            found.append(Property(name.strip(), value.strip(), number))
        if len(found) > PROPERTIES_MAX:
            raise InvalidFile(source, f"more than {PROPERTIES_MAX} settings", number)
    return found


def _entries(text: str) -> Iterator[tuple[int, str]]:
    """Yield each entry's first line number and its text, with continuation lines joined.

    The library javaproperties reports no line numbers, and takes quadratic time to join lines.
    """
    parts: list[str] = []
    for number, line in enumerate([*text.split("\n"), ""], 1):
        line = line.lstrip(" \t\f")
        if not parts and (not line.strip() or line.startswith(("#", "!"))):
            continue
        # An odd number of trailing backslashes continues the entry on the next line.
        if (len(line) - len(line.rstrip("\\"))) % 2:
            parts.append(line[:-1])
        else:
            yield number - len(parts), "".join([*parts, line])
            parts = []
