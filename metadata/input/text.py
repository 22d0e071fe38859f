"""Text that others chose, made safe to show: on a terminal, in JSON, and in a command to paste."""

from __future__ import annotations

import re
from typing import Final

LAYOUT: Final = "\n\t\xa0\u3000\u200c\u200d"
"""What ordinary prose needs, though it is not printable: line ends, spaces and joiners."""

_UNUSUAL: Final = re.compile(r"[^ -~]")
_PLAIN_WORD: Final = re.compile(r"[\w@+:,./-][\w@%+=:,./-]*")
_BYTES: Final = range(0xDC80, 0xDD00)
"""Python's characters for the bytes of an argument or a path that are not UTF-8."""


def is_utf8(text: str) -> bool:
    """False if it stands for other bytes, or has half of a surrogate pair."""
    return text.isascii() or not any("\ud800" <= each <= "\udfff" for each in text)


def printable(value: object, keep: str = "") -> str:
    """The text with escapes such as `\\x1b` for control, bidi and invisible characters, except
    those in `keep`, and for bytes that are not UTF-8."""
    text = value.decode(errors="surrogateescape") if isinstance(value, bytes) else str(value)
    if text.isprintable():
        return text

    def escaped(found: re.Match[str]) -> str:
        each = found[0]
        if ord(each) in _BYTES:
            return f"\\x{ord(each) & 0xFF:02x}"
        return each if each in keep else repr(each)[1:-1]

    return _UNUSUAL.sub(escaped, text)


def printable_json(line: str) -> str:
    """The same JSON value, with JSON's escapes for what `printable` would escape."""
    if line.isprintable():
        return line
    import json

    return _UNUSUAL.sub(lambda x: x[0] if x[0].isprintable() else json.dumps(x[0])[1:-1], line)


def shell_word(value: object) -> str:
    """One printable word that a shell reads as this text.

    What is not printable needs `$'...'`, as in bash and zsh; other shells run nothing of it.
    """
    text = str(value)
    if _PLAIN_WORD.fullmatch(text):
        return text
    if "\0" in text:
        return "NAME"  # no argument can have it, and shells would cut it to another name
    if text.isprintable():
        # In fish, a backslash is also special between quotes.
        return "'" + re.sub(r"['\\]", r"'\\\g<0>'", text) + "'"
    return "$'" + "".join(map(_in_dollar_quotes, text)) + "'"


def _in_dollar_quotes(each: str) -> str:
    if each.isprintable() and each not in "'\\":
        return each
    data = each.encode(errors="surrogateescape" if ord(each) in _BYTES else "surrogatepass")
    return "".join([f"\\x{byte:02x}" for byte in data])


def hint(command: str, *arguments: object, options: str = "") -> str:
    """A command to paste, in backticks. Arguments that look like options come after `--`."""
    words = [shell_word(each) for each in arguments]
    if any(str(each).startswith("-") for each in arguments):
        words = [options, "--", *words]
    else:
        words.append(options)
    return f"`{' '.join(filter(None, [command, *words]))}`"
