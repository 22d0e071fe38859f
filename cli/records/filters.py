"""Filters records by text, regular expressions and field conditions, for the console's search and
`quorate consume`.

A key or value is searched as it is stored, and as people read it: decoded by its schema, as JSON
without escapes, or as a number. Regular expressions are RE2's, whose time is linear in the text.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from cli.records import readable
from cli.records.conditions import Condition
from cli.records.documents import PUNCTUATION, CannotJudge, DocumentReader, has_too_many
from cli.terminal import exact_json
from partitions.clients.tools.errors import PreconditionFailed
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import Headers, PartitionRecords

CHARACTERS_MAX: Final = 1000
CONDITIONS_MAX: Final = 20
PROGRAM_MAX: Final = 2000
"""A user's regular expression is refused if RE2 compiles it to more than this many instructions.
That bounds the search time, since in the worst case every instruction runs for every byte."""
_MEMORY_BYTES: Final = 1024 * 1024
_LATIN1: Final = 2
"""Latin-1 in RE2's enum of encodings, which its type stubs lack."""
_PUNCTUATION: Final = re.compile(r"([{}\[\]:,])")
_JSON_STARTS: Final = (b"{", b"[", b'"')
_UNDECODED: Final = (b"\0", b"\xff")
"""Data with a schema id begins with a zero byte, and a binary integer with one of these."""
_ESCAPED_ASCII: Final = tuple([b"\\u00%d" % digit for digit in range(3, 8)])
_LOWERED_TO_ASCII: Final = ("\u0130".encode(), "\u212a".encode())
"""The only other characters that have an ASCII letter in lower case: the dotted I, and kelvin."""
_ESCAPED_LOWERED_TO_ASCII: Final = (b"\\u0130", b"\\u212a")

Test = Callable[[bytes], object]
Decode = Callable[[Record, str], tuple[object] | None]
"""A function of this type decodes a record's "key" or "value" by its schema. It returns the JSON
value in a tuple, or None if there is no schema. It may raise CannotJudge."""


class InvalidPattern(ValueError):
    """A filter is invalid or too large. The message is a sentence for the user."""


class Selector(Protocol):
    """The interface through which a search decides which records match."""

    @property
    def is_empty(self) -> bool:
        """Return whether the selector has no criteria, and so matches every record."""

    def candidates(self, records: PartitionRecords) -> Sequence[int]:
        """Return the rising indexes of the records that may match. This is much faster than asking
        `wants` for each."""

    def wants(self, record: Record) -> bool:
        """Return whether the record matches. Raises CannotJudge."""


class _Side:
    """The conditions on the keys, or those on the values."""

    def __init__(self, name: str, conditions: list[Condition]) -> None:
        self.name = name
        self._conditions = conditions
        self._read = DocumentReader({name for each in conditions for name in each.members}).read

    def holds(self, data: bytes | None, decoded: tuple[object] | None = None) -> bool:
        """Return whether a key or value meets all conditions. It may have been `decoded`."""
        document: object = None
        if decoded:
            document = decoded[0]
        elif data is not None:
            document = self._read(data)
        for condition in self._conditions:  # noqa: SIM110 - a generator costs more than the test
            if not condition.holds(document):
                return False
        return True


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
            conditions = [Condition(text) for text in fields]
        except ValueError as error:
            raise InvalidPattern(str(error)) from None
        self._decode = decode
        self._word = b"" if regex else max([_longest_word(text) for text in texts], key=len)
        self._sides = [
            _Side(name, own)
            for name in ("key", "value")
            if (own := [each for each in conditions if each.side == name])
        ]
        searches = (self._has_anywhere, self._in_key, self._in_value, _in_headers)
        self._criteria: list[Callable[[Record], bool]] = [
            partial(search, (_pattern if regex else _text)(text))
            for search, text in zip(searches, texts, strict=True)
            if text
        ]
        self._criteria += [partial(self._meets, side) for side in self._sides]
        self._has_texts = any(texts)
        self.is_empty = not self._has_texts and not fields

    def candidates(self, records: PartitionRecords) -> Sequence[int]:
        """Return the indexes of the records that have the longest word of the search texts, or that
        could have it after decoding."""
        if not self._word:
            return range(len(records))
        rows = _rows_with(self._word, records.values) | _rows_with(self._word, records.keys)
        if any(records.headers):
            rows |= _rows_with(self._word, [_joined(each) for each in records.headers])
        return sorted(rows)

    def select(self, records: PartitionRecords) -> tuple[PartitionRecords, list[int]]:
        """Return the records that match, and the offsets of those that are too large to judge."""
        if not self._has_texts and self._decode is None:
            with suppress(CannotJudge):
                return self._select_by_conditions(records), []
        rows, too_large = [], []
        for row in self.candidates(records):
            try:
                if self.wants(records.record(row)):
                    rows.append(row)
            except CannotJudge:
                too_large.append(records.offsets[row])
        return records.select(rows), too_large

    def _select_by_conditions(self, records: PartitionRecords) -> PartitionRecords:
        """Test the columns, because building a Record would cost as much as its tests."""
        rows = list(range(len(records)))
        for side in self._sides:
            column = records.keys if side.name == "key" else records.values
            rows = [row for row in rows if side.holds(column[row])]
        return records.select(rows)

    def wants(self, record: Record) -> bool:
        """Return whether the record contains all the texts, and meets all the conditions. Raises
        CannotJudge if only a part that cannot be judged would decide that."""
        is_judged = True
        for criterion in self._criteria:
            try:
                if not criterion(record):
                    return False
            except CannotJudge:
                is_judged = False
        if not is_judged:
            raise CannotJudge
        return True

    def _meets(self, side: _Side, record: Record) -> bool:
        data, decoded = record.key if side.name == "key" else record.value, None
        if self._decode is not None and data is not None:
            decoded = self._decode(record, side.name)
        return side.holds(data, decoded)

    def _has_anywhere(self, test: Test, record: Record) -> bool:
        is_judged = True
        for search in (self._in_value, self._in_key, _in_headers):
            try:
                if search(test, record):
                    return True
            except CannotJudge:
                is_judged = False
        if not is_judged:
            raise CannotJudge
        return False

    def _in_key(self, test: Test, record: Record) -> bool:
        data = record.key
        return data is not None and any(map(test, self._forms(record, "key", data)))

    def _in_value(self, test: Test, record: Record) -> bool:
        data = record.value
        return data is not None and any(map(test, self._forms(record, "value", data)))

    def _forms(self, record: Record, side: str, data: bytes) -> Iterator[bytes]:
        yield data
        if self._decode is not None and (decoded := self._decode(record, side)):
            data = exact_json.dumps(decoded[0]).encode(errors="backslashreplace")
            yield data
        elif (number := readable.integer(data)) is not None:
            yield b"%d" % number
        if b"\\" in data and data.lstrip().startswith(_JSON_STARTS):
            if has_too_many(b"\\", data):
                raise CannotJudge
            text = data.decode(errors="replace")
            for form in (readable.without_needless_escapes, readable.unescaped):
                yield form(text).encode(errors="replace")


def _rows_with(word: bytes, column: list[bytes | None]) -> set[int]:
    """Return the indexes of the items that have `word` in any case, or that may need decoding."""
    items = [each or b"" for each in column]
    data = b"\n".join(items)
    if word.islower():
        data = data.lower()
    signs = [word, *_UNDECODED]
    if b"\\" in data and b"\\u00" in data:  # One byte is much quicker to search for.
        signs += _ESCAPED_ASCII
    if b"i" in word or b"k" in word:
        signs += _ESCAPED_LOWERED_TO_ASCII if b"\\" in data else ()
        signs += () if data.isascii() else _LOWERED_TO_ASCII
    rows: set[int] = set()
    for sign in signs:
        row = end = 0
        at = data.find(sign)
        while at >= 0:
            while end <= at:
                end += len(items[row]) + 1
                row += 1
            rows.add(row - 1)
            at = data.find(sign, end)
    return rows


def _joined(headers: Headers) -> bytes | None:
    """Return headers as one text. A zero stands for one that says that the record has a schema."""
    parts = []
    for name, value in headers:
        parts.append(b"\0" if name.endswith("_schema_id") else name.encode("utf-8", "replace"))
        parts.append(value or b"")
    return b"=".join(parts)


def _in_headers(test: Test, record: Record) -> bool:
    for name, value in record.headers:
        start = name.encode(errors="surrogateescape") + b"="
        number = readable.integer(value or b"")
        if test(start + (value or b"")) or (number is not None and test(b"%b%d" % (start, number))):
            return True
    return False


def _longest_word(text: str) -> bytes:
    """Return the text's longest run of ASCII letters and digits, which JSON rarely escapes."""
    words: list[str] = re.findall("[A-Za-z0-9]+", text)
    return max(words, key=len, default="").lower().encode()


def _text(text: str) -> Test:
    """Build a case-insensitive substring test. In JSON it ignores spaces around punctuation,
    because users copy text from the console's pretty-printed form."""
    wanted, compact = readable.lowered(text), _compact(readable.lowered(text))
    has_punctuation = bool(_PUNCTUATION.search(text))
    word = _longest_word(text)
    may_hide = b"i" in word or b"k" in word

    def test(data: bytes) -> bool:
        if word not in data.lower() and not (may_hide and _has_lowered_to_ascii(data)):
            return False
        found = readable.lowered(data.decode(errors="replace"))
        if wanted in found:
            return True
        if not (has_punctuation and data.lstrip().startswith(_JSON_STARTS)):
            return False
        if has_too_many(PUNCTUATION, data):
            raise CannotJudge
        return compact in _compact(found)

    return test


def _has_lowered_to_ascii(data: bytes) -> bool:
    return not data.isascii() and any(each in data for each in _LOWERED_TO_ASCII)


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
