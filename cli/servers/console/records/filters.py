"""Which records a search wants.

All matching is done by RE2, whose time grows no faster than the text: no pattern backtracks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import re2

from partitions.records import Record

CHARACTERS_MAX: Final = 1000
PROGRAM_MAX: Final = 2000
"""Instructions of a compiled regular expression. In the worst case, each sees every byte."""
_MEMORY_BYTES: Final = 1024 * 1024
_LATIN1: Final = 2
"""In RE2's enum of encodings, which its stubs do not have."""

Test = Callable[[bytes], object]


class InvalidPattern(ValueError):
    """`str` gives a sentence."""


class Filter:
    """A record is wanted if it has all the given texts. Case is ignored, except in regular
    expressions. A header is searched as `name=value`."""

    def __init__(
        self,
        anywhere: str = "",
        key: str = "",
        value: str = "",
        header: str = "",
        *,
        regex: bool = False,
    ) -> None:
        """Raises InvalidPattern."""
        texts = (anywhere, key, value, header)
        tests = [_compile(text, regex) if text else None for text in texts]
        self._anywhere, self._key, self._value, self._header = tests
        self.is_empty = not any(texts)
        # A text lies in one piece in the batch, unless it spans a header's name and value.
        self._of_batch = [] if regex else [each for each in tests[1:3] if each]
        if not regex:
            pieces = [*anywhere.split("="), *header.split("=")]
            self._of_batch += [_compile(piece, False) for piece in sorted(pieces, key=len)[-2:]]

    def may_be_in(self, records: bytes) -> bool:
        """False if none of these encoded records is wanted. That is much faster than to decode
        them."""
        return all(test(records) for test in self._of_batch)

    def wants(self, record: Record) -> bool:
        """Whether the record has all the texts."""
        if self._key and not _has(self._key, record.key):
            return False
        if self._value and not _has(self._value, record.value):
            return False
        if self._header and not _in_headers(self._header, record):
            return False
        test = self._anywhere
        if test is None:
            return True
        return _has(test, record.value) or _has(test, record.key) or _in_headers(test, record)


def _has(test: Test, data: bytes | None) -> bool:
    return data is not None and test(data) is not None


def _in_headers(test: Test, record: Record) -> bool:
    return any(
        test(b"%b=%b" % (name.encode(errors="surrogateescape"), value or b""))
        for name, value in record.headers
    )


def _compile(text: str, regex: bool) -> Test:
    if len(text) > CHARACTERS_MAX:
        raise InvalidPattern(f"A filter may have at most {CHARACTERS_MAX:,} characters.")
    pattern = text.encode(errors="replace")
    try:
        compiled = re2.compile(pattern if regex else re2.escape(pattern), _options(regex))
    except re2.error as error:
        reason = error.args[0].decode(errors="replace")
        raise InvalidPattern(f"This is no regular expression in RE2's syntax: {reason}") from None
    if regex and compiled.programsize > PROGRAM_MAX:
        raise InvalidPattern("This regular expression is too large: use fewer repetitions.")
    if not regex:
        return compiled.search
    # In UTF-8, no part of a pattern matches the other bytes of binary data, not even a dot.
    options = _options(regex)
    options.encoding, options.dot_nl = type(options.encoding)(_LATIN1), True
    try:
        bytewise = re2.compile(pattern, options)
    except re2.error:  # it names a character that is no byte
        return compiled.search
    return lambda data: compiled.search(data) or (None if _is_utf8(data) else bytewise.search(data))


def _options(regex: bool) -> re2.Options:
    options = re2.Options()
    options.log_errors, options.never_capture = False, True
    options.case_sensitive, options.max_mem = regex, _MEMORY_BYTES
    return options


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True
