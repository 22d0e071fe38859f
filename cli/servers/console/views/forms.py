"""Parsing of form fields and filtering of lists, for several of the console's pages."""

import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, timedelta, timezone, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo

import msgspec

from cli.records.filters import CHARACTERS_MAX
from cli.servers.console.paging import Paged
from cli.servers.console.routes import Data, ViewRefused
from cli.servers.console.visit import Visit
from metadata.input.dates import moment_ms
from metadata.input.units import duration_ms
from partitions.clients.kafka import ClientError
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.security.typed_acls import typed_name

OFFSET_MAX: Final = 2**63 - 1
PARTITION_MAX: Final = 2**31 - 1
_OWN_PAGE: Final = re.compile(r"/(?![/\\])[!-~]*")
_CONDITION: Final = re.compile(
    r"""
    (?P<condition> [^=!<>~]++ [=!<>~]++ \s*+ (?: "[^"]*+" | '[^']*+' | [^"'] .*? ) )
    ,? \s++ (?: (?P<joint> and | or | && | \|\| ) \s++ )?
    (?= [^\s=!<>~"']++ \s*+ [=!<>~] )
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""Matches a condition on a field, if another one follows it."""


def searched[T](visit: Visit, rows: Iterable[T], text_of: Callable[[T], str]) -> list[T]:
    """Return the rows whose text contains every word of the search field `q`, ignoring case."""
    words = visit.text("q").casefold().split()
    return [row for row in rows if all(word in text_of(row).casefold() for word in words)]


def with_rows[T](page: Paged[Any], rows: list[T]) -> Paged[T]:
    """Return the same page of a list with its rows replaced, usually by more detailed ones."""
    return Paged(rows, page.total, page.page, page.pages, page.size, page.parameter)


@contextmanager
def beside_form(data: Data) -> Iterator[None]:
    """Make a validation error (HTTP 400) that is raised inside this context manager appear on the
    page with the form, and not on a separate error page.

    `data` has the template variables of that page.
    """
    try:
        yield
    except ViewRefused as error:
        error.page = data if error.status == 400 else None
        raise


def choice(visit: Visit, name: str, choices: Collection[str]) -> str:
    """Return a field's value, which must be one of `choices`. An empty field means the first."""
    given = visit.text(name) or next(iter(choices))
    if given not in choices:
        raise ViewRefused(f"{name} must be one of {', '.join(filter(None, choices))}.", 400)
    return given


def required(visit: Visit, name: str, what: str) -> str:
    """Return a field's value. If it is empty, raise ViewRefused, which asks the user for `what`."""
    if not (given := visit.text(name)):
        raise ViewRefused(f"Give {what}.", 400)
    return given


def new_name(visit: Visit, field: str, of: str) -> str:
    """Return the name that a form gives to something new, without any spaces pasted around it."""
    return typed_name(visit.text(field), of)


def pasted_names(visit: Visit, field: str) -> list[str]:
    """Return the names to try for a login: without any spaces around it, and then as it was typed,
    because Kafka's tools can create such a user."""
    return list(dict.fromkeys([visit.text(field).strip(), visit.text(field)]))


def next_page(visit: Visit, default: str = "/") -> str:
    """Return the page in the field `next`, if that belongs to the console."""
    wanted = visit.text("next")
    return wanted if _OWN_PAGE.fullmatch(wanted) else default


async def former[T](reading: Awaitable[T]) -> T | None:
    """Read the state before a change, or return None if that fails.

    The result only tells the user whether anything has changed. The change is made in any case,
    because the broker that was asked may be behind.
    """
    with suppress(ClientError, Failed):
        return await reading
    return None


def conditions(visit: Visit, name: str) -> list[str]:
    """Return the conditions in all fields of this name. One field may have several, as in
    `country=DE total>=499`. A value in quotes is never split."""
    found = []
    for text in map(str.strip, visit.texts(name)):
        while len(text) <= CHARACTERS_MAX and (first := _CONDITION.match(text)):
            if (first["joint"] or "").lower() in ("or", "||"):
                raise ViewRefused("Field has no “or”: a record must meet all conditions.", 400)
            found.append(first["condition"])
            text = text[first.end() :]
        found += [text] if text else []
    return found


def require_shown(visit: Visit, current: str, change: str) -> None:
    """Refuse a form that was opened for another object of the same name.

    Its fields `shown` identify the objects that its page has shown, and `current` one that the
    action would now get. `change` tells the user what has happened in between.
    """
    if current not in visit.texts("shown"):
        raise ViewRefused(f"Nothing was changed: {change}. Reload the page.", 409)


def carried[T](visit: Visit, name: str, kind: type[T]) -> T:
    """Decode a hidden field in which a page has left JSON for its action."""
    try:
        return msgspec.json.decode(visit.text(name), type=kind)
    except msgspec.DecodeError:
        text = "Nothing was changed: this form is incomplete. Reload the page."
        raise ViewRefused(text, 400) from None


def whole(text: str, what: str, low: int, high: int) -> int:
    """Parse an integer from `low` to `high`, which may contain commas, or raise ViewRefused."""
    try:
        number = int(text.replace(",", "")) if len(text) < 40 else None
    except ValueError:
        number = None
    if number is None or not low <= number <= high:
        raise ViewRefused(f"{what} must be a whole number from {low:,} to {high:,}.", 400)
    return number


def duration(text: str) -> int:
    """Parse a duration in the syntax of the command line, and return milliseconds."""
    try:
        return int(duration_ms(text))
    except ValueError as error:
        raise ViewRefused(f"{text[:80]!r} is not a duration: {error}.", 400) from None


def moment(visit: Visit, text: str, now_ms: int | None = None) -> int:
    """Parse a time in the syntax of the command line, and return milliseconds since 1970.

    The form's field `zone` names the time zone in which the page shows times. A time such as `1h`
    counts back from `now_ms`, by default from now.
    """
    zone = _zone(visit.text("zone"))
    try:
        return moment_ms(text, now_ms or visit.client.network.wall_ms(), zone)
    except ValueError as error:
        raise ViewRefused(f"{text[:80]!r} is not a time: {error}.", 400) from None


def local_times(visit: Visit, *fields: str) -> dict[str, int]:
    """Return those times in these fields whose meaning depends on the zone, in ms by field.

    A page that is shown in another zone than they were typed in writes them anew.
    """
    now_ms, found = visit.client.network.wall_ms(), {}
    for field in fields:
        text = visit.text(field)
        with suppress(ValueError):
            if moment_ms(text, now_ms) != moment_ms(text, now_ms, timezone(timedelta(hours=-1))):
                found[field] = moment(visit, text)
    return found


def _zone(text: str) -> tzinfo:
    """Parse a time zone's name, which is followed by a space and its current offset in minutes.

    The offset is used if this machine does not know the name, since browsers use some old ones.
    """
    name, _, minutes = text.partition(" ")
    if name in ("", "UTC"):
        return UTC
    with suppress(ValueError, LookupError, OSError):
        return ZoneInfo(name)
    if not re.fullmatch("-?[0-9]{1,3}", minutes):
        raise ViewRefused(f"The console does not know the zone {name[:80]!r}.", 400)
    return timezone(timedelta(minutes=int(minutes)))


def pairs(visit: Visit, name: str) -> list[tuple[str, str]]:
    """Parse the `name=value` lines of a text area, and skip blank lines."""
    found = []
    for number, line in enumerate(visit.text(name).replace("\r\n", "\n").split("\n"), 1):
        key, equals, value = line.partition("=")
        if key.strip() and equals:
            found.append((key.strip(), value))
        elif line.strip():
            raise ViewRefused(f"Line {number} of the {name} is not name=value.", 400)
    return found
