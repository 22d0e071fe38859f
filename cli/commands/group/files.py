"""Reads and writes offsets as CSV, as `kafka-consumer-groups --export` and `--from-file` do.

A row is `topic,partition,offset`, or `group,topic,partition,offset` for several groups. A name that
a spreadsheet would run as a formula is written with an apostrophe before it, which reading removes.
"""

import csv
import io
import re
from collections.abc import Iterator, Mapping

from metadata.input.files import PLAN, InvalidFile, Source, read_text
from partitions.clients.kafka import TopicPartition
from partitions.clients.tools.errors import Failed

Offsets = dict[str | None, dict[TopicPartition, int]]
"""A file's offsets are keyed by group name, or by None if the file has no group column."""

COLUMNS = ("group", "topic", "partition", "offset")
_FORMULA = re.compile(r"'*(\s*[=+@-]|[\t\n])")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_ROWS = "a row is topic,partition,offset or group,topic,partition,offset"


def to_csv(group: str | None, offsets: Mapping[TopicPartition, int]) -> str:
    """Format one group's offsets as CSV rows, without a group column if `group` is None.

    Raises Failed if the group's name has control characters, which would not survive a round trip.
    """
    if group is not None and _CONTROL.search(group):
        raise Failed(f"group {group!r} has control characters: use --output json, not CSV")
    first = "" if group is None else f"{_cell(group)},"
    rows = sorted(offsets.items())
    return "".join(f"{first}{_cell(topic)},{number},{at}\n" for (topic, number), at in rows)


def _cell(name: str) -> str:
    """Quote a name for CSV. That includes names with `;` or tabs, at which some spreadsheets
    split."""
    name = f"'{name}" if _FORMULA.match(name) else name
    return name if re.fullmatch(r"[\w.-]+", name) else '"' + name.replace('"', '""') + '"'


def read_csv(source: Source) -> Offsets:
    """Parse a CSV file of offsets, even one that a spreadsheet has saved. Raises InvalidFile."""
    rows = list(_rows(read_text(source, PLAN), source))
    header = next((at for at, (_, row) in enumerate(rows) if _is_header(row)), None)
    if header is not None and not any(_is_data(row) for _, row in rows[:header]):
        titles, rows = [cell.strip().lower() for cell in rows[header][1]], rows[header + 1 :]
    else:
        titles = list(COLUMNS[-3:] if rows and len(rows[0][1]) == 3 else COLUMNS)
    if not rows:
        raise InvalidFile(source, f"there are no offsets; {_ROWS}")
    found: Offsets = {}
    for line, row in rows:
        try:
            group, partition, offset = _parsed(titles, row)
        except ValueError as error:
            raise InvalidFile(source, str(error), line) from None
        if found.setdefault(group, {}).setdefault(partition, offset) != offset:
            raise InvalidFile(source, "an earlier row has another offset for this partition", line)
    return found


def _rows(text: str, source: Source) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the cells of each non-empty row, without trailing empty cells.

    The delimiter is whichever of comma, semicolon and tab is most frequent outside quotes.
    """
    unquoted = re.sub(r'"[^"]*"', "", text)
    delimiter = max(",;\t", key=unquoted.count)
    reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True)
    try:
        for row in reader:
            while row and not row[-1].strip():
                row.pop()
            if row and (reader.line_num > 1 or not re.fullmatch("sep=.?", row[0])):
                yield reader.line_num, row
    except csv.Error as error:
        raise InvalidFile(source, f"this is not CSV: {error}", reader.line_num) from None


def _is_header(row: list[str]) -> bool:
    return {cell.strip().lower() for cell in row} >= set(COLUMNS[1:])


def _is_data(row: list[str]) -> bool:
    return len(row) >= 3 and row[-1].strip().isdigit()


def _parsed(titles: list[str], row: list[str]) -> tuple[str | None, TopicPartition, int]:
    if len(row) > len(titles) or not set(COLUMNS[1:]) <= set(titles[: len(row)]):
        raise ValueError(f"{len(titles)} columns are expected, not {len(row)}; {_ROWS}")
    cells = dict.fromkeys(titles, "") | dict(zip(titles, row, strict=False))
    group, topic = cells.get("group"), cells["topic"].strip()
    if group == "" or not topic:
        raise ValueError("a name is empty")
    partition = TopicPartition(_name(topic), _number(cells, "partition", 2**31))
    return group and _name(group), partition, _number(cells, "offset", 2**63)


def _name(cell: str) -> str:
    return cell.removeprefix("'") if _FORMULA.match(cell) else cell


def _number(cells: dict[str, str], title: str, limit: int) -> int:
    text = cells[title].strip()
    found = re.fullmatch(r"([0-9]{1,19})(\.00?)?", text)
    if found is None or int(found[1]) >= limit:
        raise ValueError(f"the {title} {text[:40]!r} is not a plain whole number of 0 or more")
    return int(found[1])
