"""Filters records by text, regular expressions and field conditions, for the console's search and
`quorate consume`.

A key or value is searched as it is stored, and as people read it: decoded by its schema, as JSON
without escapes, or as a number. Regular expressions are RE2's, whose time is linear in the text.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final, Protocol

from cli.records import readable
from cli.records.conditions import Condition
from partitions.records import Record
from partitions.tools.errors import PreconditionFailed
from partitions.wire.errors import MalformedFrame
from partitions.wire.varints import read_uvarint

CHARACTERS_MAX: Final = 1000
CONDITIONS_MAX: Final = 20
PROGRAM_MAX: Final = 2000
"""A user's regular expression is refused if RE2 compiles it to more than this many instructions.
That bounds the search time, since in the worst case every instruction runs for every byte."""
READ_BYTES_MAX: Final = 2 * 1024 * 1024
"""A key or value above this size is searched only as it is stored, without decoding."""
_MEMORY_BYTES: Final = 1024 * 1024
_LATIN1: Final = 2
"""Latin-1 in RE2's enum of encodings, which its type stubs lack."""
_PUNCTUATION: Final = re.compile(r"([{}\[\]:,])")
_JSON_STARTS: Final = (b"{", b"[", b'"')
_RECORD_HEAD: Final = re.compile(rb"(?:[\x80-\xff]{0,9}[\x00-\x7f]){4}")
"""The start of an encoded record: its attributes, and the varints of its timestamp, its offset and
its key's length."""
_MISSING: Final = object()

Test = Callable[[bytes], object]
Decode = Callable[[Record, str], tuple[object] | None]
"""A function of this type decodes a record's "key" or "value" by its schema. It returns the JSON
value in a tuple, or None if there is no schema."""


class InvalidPattern(ValueError):
    """A filter is invalid or too large. The message is a sentence for the user."""


class Selector(Protocol):
    """The interface through which a search decides which records match."""

    @property
    def is_empty(self) -> bool:
        """Return whether the selector has no criteria, and so matches every record."""

    def may_be_in(self, records: bytes) -> bool:
        """Return False if none of these encoded records can match. This check is much faster than
        decoding them."""

    def wants(self, record: Record) -> bool:
        """Return whether the record matches."""


class RecordFilter:
    """A record is wanted if it has all the given texts, and all conditions hold. Case is ignored,
    except in regular expressions and in conditions. A header is searched as `name=value`."""

    def __init__(
        self,
        anywhere: str = "",
        key: str = "",
        value: str = "",
        header: str = "",
        *,
        fields: Sequence[str] = (),
        regex: bool = False,
        decode: Decode | None = None,
    ) -> None:
        """Compile the filter. Raises InvalidPattern if a part of it is invalid or too large."""
        texts = (anywhere, key, value, header)
        if max(map(len, (*texts, *fields))) > CHARACTERS_MAX:
            raise InvalidPattern(f"A filter may have at most {CHARACTERS_MAX:,} characters.")
        if len(fields) > CONDITIONS_MAX:
            raise InvalidPattern(f"A filter may have at most {CONDITIONS_MAX} conditions.")
        try:
            self._conditions = [Condition(text) for text in fields]
        except ValueError as error:
            raise InvalidPattern(str(error)) from None
        tests = [(_pattern if regex else _text)(text) if text else None for text in texts]
        self._anywhere, self._key, self._value, self._header = tests
        self._decode = decode
        self._words = [] if regex else [_longest_word(text) for text in texts if text]
        self.is_empty = not any(texts) and not fields

    def may_be_in(self, records: bytes) -> bool:
        """Check quickly whether any of these encoded records could match the filter, without
        decoding them.

        Return False if the longest word of some search text occurs nowhere in the bytes. Records
        that have a schema or hold serialized numbers could match only after decoding, so for these
        the result is True.
        """
        if not any(self._words):
            return True
        lowered = records.lower()
        return all(word in lowered for word in self._words) or _may_need_decoding(records)

    def wants(self, record: Record) -> bool:
        """Return whether the record contains all the texts, and meets all the conditions."""
        if self._header and not _in_headers(self._header, record):
            return False
        if self._key and not self._has(self._key, record, "key"):
            return False
        if self._value and not self._has(self._value, record, "value"):
            return False
        if (test := self._anywhere) and not (
            self._has(test, record, "value")
            or self._has(test, record, "key")
            or _in_headers(test, record)
        ):
            return False
        documents: dict[str, object] = {}
        for condition in self._conditions:
            if condition.side not in documents:
                documents[condition.side] = self._document(record, condition.side)
            document = documents[condition.side]
            if document is _MISSING or not condition.holds(document):
                return False
        return True

    def _has(self, test: Test, record: Record, side: str) -> bool:
        data = record.key if side == "key" else record.value
        return data is not None and any(map(test, self._forms(record, side, data)))

    def _forms(self, record: Record, side: str, data: bytes) -> Iterator[bytes]:
        yield data
        if len(data) > READ_BYTES_MAX:
            return
        if self._decode is not None and (decoded := self._decode(record, side)):
            data = json.dumps(decoded[0], ensure_ascii=False).encode(errors="backslashreplace")
            yield data
        elif (number := readable.integer(data)) is not None:
            yield b"%d" % number
        if b"\\" in data and data.lstrip().startswith(_JSON_STARTS):
            text = data.decode(errors="replace")
            for form in (readable.without_needless_escapes, readable.unescaped):
                yield form(text).encode(errors="replace")

    def _document(self, record: Record, side: str) -> object:
        data = record.key if side == "key" else record.value
        if data is None:
            return None
        if len(data) > READ_BYTES_MAX:
            return _MISSING
        if self._decode is not None and (decoded := self._decode(record, side)):
            return decoded[0]
        if (number := readable.integer(data)) is not None:
            return number
        text = data.decode(errors="replace")
        with suppress(ValueError, RecursionError):
            return json.loads(text)
        return text


def _may_need_decoding(records: bytes) -> bool:
    """Return whether these encoded records may have a key, value or header that must be decoded
    before a text search: a binary integer, or data with a schema id.

    The test looks for a zero byte, with which both begin, and for 0xffff, with which a negative
    integer begins. It ignores zeros in a record's fields before the key, and in its last byte,
    which is zero if it has no headers.
    """
    if b"\xff\xff" in records or b"_schema_id" in records:
        return True
    end = 0
    while end < len(records):
        try:
            zigzag_length, start = read_uvarint(records, end)
        except (IndexError, MalformedFrame):
            return True  # Decoding the records reports the damage.
        end = start + (zigzag_length >> 1)
        head = _RECORD_HEAD.match(records, start, end)
        if head is None or records.find(0, head.end(), end - 1) >= 0:
            return True
    return False


def _in_headers(test: Test, record: Record) -> bool:
    for name, value in record.headers:
        start = name.encode(errors="surrogateescape") + b"="
        number = readable.integer(value or b"")
        if test(start + (value or b"")) or (number is not None and test(b"%b%d" % (start, number))):
            return True
    return False


def _longest_word(text: str) -> bytes:
    """Return the text's longest run of ASCII letters and digits, which no JSON writer escapes."""
    words: list[str] = re.findall("[A-Za-z0-9]+", text)
    return max(words, key=len, default="").lower().encode()


def _text(text: str) -> Test:
    """Build a case-insensitive substring test. In JSON it ignores spaces around punctuation,
    because users copy text from the console's pretty-printed form."""
    wanted, compact = text.lower(), _compact(text.lower())
    has_punctuation = bool(_PUNCTUATION.search(text))
    word = _longest_word(text)

    def test(data: bytes) -> bool:
        if word not in data.lower():
            return False
        found = data.decode(errors="replace").lower()
        if wanted in found:
            return True
        is_json = len(data) <= READ_BYTES_MAX and data.lstrip().startswith(_JSON_STARTS)
        return has_punctuation and is_json and compact in _compact(found)

    return test


def _compact(text: str) -> str:
    return "".join([part.strip() for part in _PUNCTUATION.split(text)])


def _pattern(text: str) -> Test:
    try:
        import re2
    except ImportError:
        raise PreconditionFailed(
            "regular expressions need the package google-re2", "pip install google-re2"
        ) from None

    def options() -> re2.Options:
        chosen = re2.Options()
        chosen.log_errors, chosen.never_capture, chosen.max_mem = False, True, _MEMORY_BYTES
        return chosen

    pattern = text.encode(errors="replace")
    try:
        compiled = re2.compile(pattern, options())
    except re2.error as error:
        reason = error.args[0].decode(errors="replace")
        raise InvalidPattern(f"This is not a valid RE2 regular expression: {reason}") from None
    if compiled.programsize > PROGRAM_MAX:
        raise InvalidPattern("This regular expression is too large: use fewer repetitions.")
    # In UTF-8, no part of a pattern matches the other bytes of binary data, not even a dot.
    of_bytes = options()
    of_bytes.encoding, of_bytes.dot_nl = type(of_bytes.encoding)(_LATIN1), True
    try:
        bytewise = re2.compile(pattern, of_bytes)
    except re2.error:  # it names a character that is no byte
        return compiled.search
    return lambda data: compiled.search(data) or (None if _is_utf8(data) else bytewise.search(data))


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True
