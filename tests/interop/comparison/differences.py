"""Where two responses differ, and whether the manual lists that."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Step

PAGE = Path(__file__).resolve().parents[3] / "docs/internals/responses.md"
HEADING = "## Responses, field by field"
ANY, ALWAYS = "any", "always"


class Difference(NamedTuple):
    api: ApiKey
    version: int
    situations: tuple[str, ...]
    path: tuple[str, ...]
    kafka: str
    quorate: str

    @property
    def field(self) -> str:
        """The path without the keys of arrays."""
        return ".".join(each for each in self.path if not each.startswith("["))

    def is_in(self, field: str) -> bool:
        """`field` is the end of `self.field`; or `[key]` or `[key].field` of an array's struct."""
        if not field.startswith("["):
            return f".{self.field}".endswith(f".{field}")
        return field in ".".join(self.path)


class Entry(NamedTuple):
    """A row of the table. An empty tuple stands for any value."""

    apis: tuple[str, ...]
    versions: range
    fields: tuple[str, ...]
    kafka: tuple[str, ...]
    quorate: tuple[str, ...]
    when: str

    def covers(self, found: Difference) -> bool:
        return (
            title(found.api) in self.apis
            and found.version in self.versions
            and any(map(found.is_in, self.fields))
            and (not self.kafka or found.kafka in self.kafka)
            and (not self.quorate or found.quorate in self.quorate)
            and self.when in (ALWAYS, *found.situations)
        )


def title(api: ApiKey) -> str:
    """The API's name as Kafka writes it."""
    return api.name.title().replace("_", "")


def between(kafka: Step, quorate: Step) -> list[Difference]:
    """The differences of the responses to one request."""
    return [
        Difference(kafka.api, kafka.version, kafka.situations, path, _text(theirs), _text(ours))
        for path, theirs, ours in _walk((), kafka.response, quorate.response)
    ]


def _walk(path: tuple[str, ...], kafka: Any, quorate: Any) -> Iterator[tuple[Any, Any, Any]]:
    if kafka == quorate:
        return
    if not isinstance(kafka, dict) or not isinstance(quorate, dict):
        yield path, kafka, quorate
        return
    names = list({**kafka, **quorate})
    for outcome in ("connection", "error_code"):
        if kafka.get(outcome) != quorate.get(outcome):
            names = [outcome]  # the other fields follow from it
            break
    for name in names:
        yield from _walk((*path, name), kafka.get(name, "absent"), quorate.get(name, "absent"))


def _text(value: Any) -> str:
    if isinstance(value, dict):
        return "present" if value else "empty"
    if value is None:
        return "null"
    return "empty" if value in ("", b"", []) else str(value)


def listed(page: str) -> list[Entry]:
    """The entries below `HEADING`. Raises ValueError for one that is unclear or too wide."""
    section = page.split(f"\n{HEADING}\n")[1].split("\n## ", maxsplit=1)[0]
    rows = [line for line in section.splitlines() if line.startswith("|")]
    return [_entry(row) for row in rows if not row.startswith(("| API |", "|---"))]


def _entry(row: str) -> Entry:
    apis, fields, kafka, quorate, when, reason = (each.strip() for each in row[1:-1].split("|"))
    numbers = [int(each) for each in re.findall(r"\d+", apis)] or [0, 99]
    entry = Entry(
        tuple(re.findall(r"[A-Z][A-Za-z]+", apis)),
        range(numbers[0], numbers[-1] + 1),
        *(_values(cell) for cell in (fields, kafka, quorate)),
        when,
    )
    if not reason or not entry.fields or not set(entry.apis) <= set(map(title, ApiKey)):
        raise ValueError(f"an entry needs an API, a field and a reason: {row}")
    if when == ALWAYS and not entry.kafka and not entry.quorate:
        raise ValueError(f"an entry needs a value or a situation: {row}")
    return entry


def _values(cell: str) -> tuple[str, ...]:
    values = tuple(re.findall(r"`([^`]+)`", cell))
    if not values and cell != ANY:
        raise ValueError(f"neither `values` nor {ANY}: {cell}")
    return values
