"""Escapes untrusted text for a terminal, for JSON, and for a command to paste."""

import re
from typing import Final

LAYOUT: Final = "\n\t\xa0\u3000\u200c\u200d"
"""Ordinary prose needs these unprintable characters: line ends, spaces and joiners."""

_UNUSUAL: Final = re.compile(r"[^ -~]")
_PLAIN_WORD: Final = re.compile(r"[\w@+:,./-][\w@%+=:,./-]*")
_BYTES: Final = range(0xDC80, 0xDD00)
"""Python uses these surrogates for the bytes of an argument or a path that are not UTF-8."""


def is_utf8(text: str) -> bool:
    """Return whether the text can be encoded as UTF-8, which a surrogate prevents."""
    return text.isascii() or not any("\ud800" <= each <= "\udfff" for each in text)


def printable(value: object, keep: str = "") -> str:
    r"""Return the value as text that is safe to print on a terminal.

    Control, bidi and invisible characters become escapes such as `\\x1b`, except those in `keep`.
    So do bytes that are not UTF-8.
    """
    text = value.decode(errors="surrogateescape") if isinstance(value, bytes) else str(value)
    if text.isprintable():
        return text

    def escaped(found: re.Match[str]) -> str:
        each = found[0]
        if ord(each) in _BYTES:
            return f"\\x{ord(each) & 0xFF:02x}"
        return each if each in keep else repr(each)[1:-1]

    return _UNUSUAL.sub(escaped, text)


def printable_json(line: str, keep: str = "") -> str:
    """Escape the unprintable characters in JSON, except those in `keep`, without changing its
    value."""
    if line.isprintable():
        return line
    import json

    def escaped(found: re.Match[str]) -> str:
        each = found[0]
        return each if each.isprintable() or each in keep else json.dumps(each)[1:-1]

    return _UNUSUAL.sub(escaped, line)


def shell_word(value: object) -> str:
    """Quote the value as one printable word for a shell.

    Unprintable characters need `$'...'`, which bash and zsh understand. Other shells misread that
    form, but execute nothing in it.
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
    """Format a command for a message, quoted for a shell and in backticks.

    If an argument looks like an option, the arguments are put after `--`.
    """
    words = [shell_word(each) for each in arguments]
    if any(str(each).startswith("-") for each in arguments):
        words = [options, "--", *words]
    else:
        words.append(options)
    return f"`{' '.join(filter(None, [command, *words]))}`"
