"""Computes when a delayed record is due, from the headers `deliver-at` and `deliver-after`.

No record may arrive early, so ambiguous values are refused, and fractions of a millisecond are
rounded up. If a header is repeated, the last one counts, as in Kafka's `lastHeader`: a consumer may
add one to the headers of a record that it retries. If a record has both headers, the later time
counts. The message of every ValueError is a whole sentence.
"""

import re
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from math import ceil
from typing import Final

from metadata.input.dates import iso
from metadata.input.units import CHARACTERS_MAX, duration_ms, is_bare

DELIVER_AT: Final = "deliver-at"
DELIVER_AFTER: Final = "deliver-after"
TIME_MAX_MS: Final = 10**13
"""Due times must be below this one, in the year 2286. Larger numbers are probably microseconds or
nanoseconds."""
_SECONDS_MAX: Final = 10**10
"""A smaller timestamp is probably in seconds, because as milliseconds it would be before May
1970."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_NUMBER: Final = re.compile(r"([0-9]+)(?:\.([0-9]+))?")
_ISO: Final = re.compile(
    r"(\d{4}-?\d\d-?\d\d[T ]\d\d:?\d\d)(?:(:?\d\d)(?:[.,](\d+))?)?"
    r" ?(Z|[+-]\d\d(?::?\d\d)?)?(?:\[[\w/+:-]+\])?",
    re.ASCII,
)
"""An ISO 8601 time, also with the zone name in brackets that Java's ZonedDateTime adds."""
_DATE_AS_DIGITS: Final = re.compile(r"(19|2[0-2])\d\d(0[1-9]|1[0-2])[0-3]\d[0-2]\d[0-5]\d")
_AT_HEADER: Final = "the header " + DELIVER_AT
_AFTER_HEADER: Final = "the header " + DELIVER_AFTER
_FORMS: Final = "write milliseconds since 1970, or a time like 2026-11-28T13:30:00Z"


def due_ms(headers: Iterable[tuple[str, bytes | None]], now_ms: int, default_ms: int = 0) -> int:
    """Return the due time of a record with these headers that is appended at `now_ms`."""
    last = dict(headers)
    times = [at_ms(last[DELIVER_AT])] if DELIVER_AT in last else []
    if DELIVER_AFTER in last:
        times.append(now_ms + after_ms(last[DELIVER_AFTER]))
    return max(times, default=now_ms + default_ms)


def at_ms(value: bytes | None, is_stored: bool = False, name: str = _AT_HEADER) -> int:
    """Parse a `deliver-at` value, which is milliseconds since 1970 or ISO 8601 with a zone.

    New records may not have a number that looks like a date. With `is_stored` it is accepted, so
    that the record keeps the time that an earlier release has read. Errors refer to the value as
    `name`.
    """
    if value is not None and len(value) == 13 and value.isdigit() and value[0] != 0x30:
        return int(value)
    text = _text(name, value)
    try:
        number = _NUMBER.fullmatch(text)
        if number is not None and not is_stored and _DATE_AS_DIGITS.fullmatch(number[1]):
            raise ValueError(f"the value looks like a date and a time without a zone; {_FORMS}")
        return _calendar_ms(text.upper()) if number is None else _number_ms(number)
    except ValueError as error:
        raise _refusal(name, text, error) from None


@lru_cache(maxsize=256)
def after_ms(value: bytes | None, name: str = _AFTER_HEADER) -> int:
    """Parse a `deliver-after` value such as `90s`, `1h30m` or `PT5M` into milliseconds."""
    if value is not None and len(value) < 15 and value.endswith(b"ms") and value[:-2].isdigit():
        return int(value[:-2])
    text = _text(name, value)
    try:
        return _duration_ms(text)
    except ValueError as error:
        raise _refusal(name, text, error) from None


def _refusal(name: str, text: str, reason: ValueError) -> ValueError:
    return ValueError(f"{name}={text!r} is not allowed: {reason}")


def _text(name: str, value: bytes | None) -> str:
    if not value:
        raise ValueError(f"{name} has no value: give it one, or leave it out")
    if len(value) > CHARACTERS_MAX:
        raise ValueError(f"{name} has more than {CHARACTERS_MAX} bytes")
    if len(value) in (4, 8) and value[0] == 0:
        raise ValueError(
            f"{name} is the binary number {int.from_bytes(value, 'big')}: write it as text"
        )
    text = value.decode(errors="replace").strip()
    # Serializers that write headers as JSON put quotes around a text.
    return text[1:-1] if len(text) > 2 and text[0] == text[-1] == '"' else text


def _number_ms(number: re.Match[str]) -> int:
    whole = int(number[1])
    if whole >= TIME_MAX_MS:
        raise ValueError(f"the number is too large, perhaps microseconds or nanoseconds; {_FORMS}")
    if 0 < whole < _SECONDS_MAX:
        raise ValueError(
            f"the number looks like seconds since 1970 ({iso(whole * 1000)}); {_FORMS}"
        )
    return whole + (1 if (number[2] or "").strip("0") else 0)


def _calendar_ms(text: str) -> int:
    found = _ISO.fullmatch(text)
    if found is None:
        raise ValueError(_FORMS)
    if found[4] is None:
        raise ValueError("the value has no time zone: add Z for UTC, or an offset like +02:00")
    try:
        moment = datetime.fromisoformat(f"{found[1]}{found[2] or ''}{found[4]}")
    except ValueError:
        raise ValueError("there is no such day, time of day or zone") from None
    fraction: str = found[3] or ""
    rest = int(fraction[:3].ljust(3, "0")) + (1 if fraction[3:].strip("0") else 0)
    since = (moment - _EPOCH) // _MILLISECOND + rest
    if not 0 <= since < TIME_MAX_MS:
        raise ValueError("the time is before 1970 or after 2285")
    return since


def _duration_ms(text: str) -> int:
    if text == "0":
        return 0
    if text.startswith("-"):
        raise ValueError("a delay cannot be negative")
    if is_bare(text):
        raise ValueError(f"the delay has no unit: write {text}ms or {text}s")
    length: int = ceil(duration_ms(text))
    if length >= TIME_MAX_MS:
        raise ValueError("the delay is longer than 300 years")
    return length
