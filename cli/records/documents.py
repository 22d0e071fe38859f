"""Reads a key or value without a schema for a filter: as a binary integer, as JSON, or as text.

The cost of parsing follows the number of items rather than the bytes. So a large record is read
like any other, unless it has very many items in the members that the filter needs.
"""

import json
import re
import typing
from collections.abc import Callable, Collection
from decimal import Decimal
from typing import Any, Final

from cli.records import readable

MARKS_MAX: Final = 2 * 1024 * 1024
"""A filter parses or rewrites no text that has more brackets, commas, colons or escapes."""
PUNCTUATION: Final = b"{}[]:,"
_CONTAINER: Final = re.compile(rb"\s*[\[{]")
_ONLY_FOR_PYTHON: Final = re.compile(rb"NaN|Infinity|\\u[dD]")
"""Python's parser accepts these, also half of a surrogate pair, and msgspec's does not."""


class CannotJudge(Exception):
    """A filter cannot tell whether a record matches, within its limits of time and memory."""


def has_too_many(marks: bytes, data: bytes) -> bool:
    """Return whether more than `MARKS_MAX` bytes of `data` are among the `marks`."""
    return len(data) > MARKS_MAX and sum(map(data.count, marks)) > MARKS_MAX


class DocumentReader:
    """Parses keys or values. Of an object, it may leave out the members that are not named."""

    def __init__(self, names: Collection[str]) -> None:
        """An empty name stands for the whole document."""
        self._members: Callable[[bytes], object] = _whole
        self._texts: Callable[[bytes], dict[str, Any]] | None = None
        # In a TypedDict, msgspec never finds a name that is not ASCII.
        if all(name and name.isascii() and name.isprintable() for name in names):
            import msgspec

            self._members = _members_decoder(names, object)
            self._texts = _members_decoder(names, msgspec.Raw)

    def read(self, data: bytes) -> object:
        """Return JSON's types. Raises CannotJudge."""
        if len(data) > MARKS_MAX and _has_too_many_items(data):
            return self._read_large(data)
        try:
            return self._members(data)
        except ValueError, RecursionError:
            return _whole(data)  # It is no object, or has what only Python allows.

    def _read_large(self, data: bytes) -> object:
        try:
            members = None if self._texts is None else self._texts(data)
        except ValueError, RecursionError:
            members = None
        if members is None:
            if _may_be_json(data):
                raise CannotJudge
            return data.decode(errors="replace")
        texts = {name: bytes(text) for name, text in members.items()}
        if _has_too_many_items(b"[%b]" % b",".join(texts.values())):
            raise CannotJudge
        return {name: _whole(text) for name, text in texts.items()}


def _members_decoder(names: Collection[str], kind: type) -> Callable[[bytes], Any]:
    from msgspec.json import Decoder

    typed_dict: Any = typing.TypedDict
    return Decoder(typed_dict("Members", dict.fromkeys(names, kind), total=False)).decode


def _has_too_many_items(data: bytes) -> bool:
    return bool(_CONTAINER.match(data)) and has_too_many(PUNCTUATION, data)


def _may_be_json(data: bytes) -> bool:
    """Check the syntax without building anything."""
    import msgspec

    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except msgspec.DecodeError:
        return bool(_ONLY_FOR_PYTHON.search(data))
    except RecursionError:
        return _is_closed(data)
    return True


def _is_closed(data: bytes) -> bool:
    return data.rstrip().endswith((b"]", b"}"))


def _whole(data: bytes) -> object:
    if (number := readable.integer(data)) is not None:
        return number
    text = data.decode(errors="replace")
    try:
        return _parsed(text)
    except json.JSONDecodeError:
        return text
    except RecursionError:
        if _is_closed(data):
            raise CannotJudge from None
        return text


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except json.JSONDecodeError:
        raise
    except ValueError:  # A number has more digits than Python's int takes.
        return json.loads(text, parse_int=Decimal)
