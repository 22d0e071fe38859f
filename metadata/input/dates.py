"""Parses the points in time that people type, to Kafka's milliseconds since 1970.

A time without a zone is UTC, as in Kafka's tools. Ambiguous input is refused, and the error gives
both readings. Every ValueError has a sentence that completes "... is not allowed: ".
"""

import re
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, tzinfo
from typing import Final

from metadata.input.units import CHARACTERS_MAX, duration_ms

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_FIRST_CERTAIN_MS: Final = 10**10
"""A positive timestamp below this is refused as ambiguous: it could be seconds since 1970 (a date
before 2286) or milliseconds (a date before May 1970)."""
EVIDENT_SECONDS: Final = range(10**8, _FIRST_CERTAIN_MS)
"""The years 1973 to 2286 in seconds. Smaller timestamps are more likely counters in test data."""
_LAST_CERTAIN_MS: Final = 10**13
_FORMS: Final = (
    "a time is like 2026-11-28, 2026-11-28 13:30 UTC, 2026-11-28T13:30:00+02:00, 1h ago, or "
    "milliseconds since 1970"
)
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
_DAY_AND_TIME: Final = re.compile(
    r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?(?P<day>.+?)"
    r"(?:(?:t|,? )(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?P<half>am|pm)?)?"
    r"(?: ?(?:z|utc|gmt))?(?(hour)(?: ?(?P<zone>[+-]\d\d(?::?\d\d)?))?)",
    re.ASCII,
)
_YEAR_LAST: Final = re.compile(r"(.+) (\d\d?:\d\d:\d\d(?: \S+){0,2}) (\d{4})", re.ASCII)
"""A time with the year at the end, as `date` and Java print it."""
_DAYS_AGO: Final = {"today": 0, "yesterday": 1}


def moment_ms(text: str, now_ms: int, zone: tzinfo = UTC) -> int:
    """Parse a point in time into milliseconds since 1970, or raise ValueError.

    The text may be a date with or without time and zone, milliseconds since 1970, `@` and seconds
    since 1970, `now`, `today`, `yesterday`, or a duration before `now_ms`. `zone` applies to days,
    and to times that name no zone.
    """
    if len(text) > CHARACTERS_MAX:
        raise ValueError(f"the time has more than {CHARACTERS_MAX} characters")
    text = re.sub(r"(?i)\((utc|ago)\)$", r"\1", " ".join(text.split()))  # as help texts have them
    if text.lower() == "now":
        return now_ms
    if text.lower() in _DAYS_AGO:
        today = (_EPOCH + now_ms * _MILLISECOND).astimezone(zone).date()
        day = today - timedelta(days=_DAYS_AGO[text.lower()])
        return (datetime(day.year, day.month, day.day, tzinfo=zone) - _EPOCH) // _MILLISECOND
    if re.fullmatch("@[0-9]{1,10}", text):
        return int(text[1:]) * 1000
    if re.fullmatch("[0-9]+", text) and not re.fullmatch("(19|20)[0-9]{6}", text):
        return _since_1970(int(text))
    with suppress(ValueError):
        return max(0, now_ms - int(duration_ms(text.removeprefix("-").removesuffix(" ago"))))
    moment = _calendar(text)
    zone = UTC if re.search(r"(?i)[ 0-9](z|utc|gmt)\b", text) else zone
    since = (moment if moment.tzinfo else moment.replace(tzinfo=zone)) - _EPOCH
    if since < timedelta(0):
        raise ValueError("the time is before 1970")
    return since // _MILLISECOND


def iso(milliseconds: int) -> str:
    """Format milliseconds since 1970 as ISO 8601 in UTC, which `moment_ms` can parse again."""
    moment = _EPOCH + milliseconds * _MILLISECOND
    precision = "milliseconds" if milliseconds % 1000 else "seconds"
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")


def _since_1970(number: int) -> int:
    if number >= _LAST_CERTAIN_MS:
        raise ValueError(f"as milliseconds since 1970, the number is after the year 2285; {_FORMS}")
    if 0 < number < _FIRST_CERTAIN_MS:
        raise ValueError(
            f"the number is ambiguous: it is {iso(number * 1000)} as seconds since 1970, "
            f"and {iso(number)} as milliseconds: write one of these, or a duration with its unit"
        )
    return number


def _calendar(text: str) -> datetime:
    with suppress(ValueError):
        # Python takes any character for the T, so it would read a zone as the time of day.
        if not re.fullmatch(r"[0-9-]{8,10}[+-][0-9:]+", text):
            return datetime.fromisoformat(text)
    if parts := _YEAR_LAST.fullmatch(text):
        text = parts.expand(r"\1 \3 \2")
    found = _DAY_AND_TIME.fullmatch(text.lower())
    if found is None:
        raise ValueError(_FORMS)
    day, hour = _day(found["day"]), int(found["hour"] or 0)
    if found["half"]:
        if not 1 <= hour <= 12:
            raise ValueError(f"there is no hour {hour} {found['half']}")
        hour = hour % 12 + (12 if found["half"] == "pm" else 0)
    return datetime.fromisoformat(f"{day}T{hour:02}{found['rest'] or ':00'}{found['zone'] or ''}")


def _day(text: str) -> date:
    parts = re.split(r"[-/., ]+", text)
    if len(parts) != 3:
        raise ValueError(_FORMS)
    if re.fullmatch("[0-9]{4}", parts[0]):
        orders = [(parts[0], parts[1], parts[2])]
    elif re.fullmatch("[0-9]{4}", parts[2]):
        orders = [(parts[2], parts[1], parts[0]), (parts[2], parts[0], parts[1])]
    else:
        raise ValueError(f"the year needs four digits; {_FORMS}")
    readings = set()
    for year, month, day in orders:
        with suppress(ValueError, OverflowError):
            readings.add(date(int(year), _month(month), int(day)))
    if not readings:
        raise ValueError(f"there is no such day; {_FORMS}")
    if len(readings) > 1:
        both = [f"{day} ({day.day} {_MONTHS[day.month - 1].title()})" for day in sorted(readings)]
        raise ValueError(
            f"the date is ambiguous: it can be {' or '.join(both)}: write one of these"
        )
    return readings.pop()


def _month(text: str) -> int:
    named = [n for n, name in enumerate(_MONTHS, 1) if len(text) >= 3 and name.startswith(text)]
    return named[0] if named else int(text)
