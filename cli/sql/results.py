"""Streams a query's result as a table, JSON, CSV or Parquet. DuckDB formats the values, so that no
digits are lost."""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from uuid import uuid4

from duckdb import DuckDBPyRelation as Relation
from duckdb import Error

from cli.terminal.output import emit_bytes, emit_rows
from metadata.input.text import printable_json
from partitions.clients.tools.errors import Failed, Invalid
from partitions.clients.tools.tables.formats.arrow_types import literal
from partitions.clients.tools.tables.rewriting import rewritten
from raftlog import system

PAGE_ROWS: Final = 10_000
_NOT_FINITE: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|(NaN|-?Infinity)')
_NEEDS_QUOTES: Final = re.compile(r'[",\r\n]|^$')
_FORMULA: Final = re.compile(r"\s*[=+@\uff1d\uff0b\uff0d\uff20-]|[\t\r\n]")
_NUMBER: Final = re.compile(r"-?\d+(\.\d+)?(e[+-]\d+)?")
_TEXTS: Final = ("varchar", "enum", "blob")


def write(
    result: Relation,
    output: str,
    file: Path | None,
    on_print: Callable[[], None] = lambda: None,
    *,
    for_spreadsheet: bool = False,
) -> None:
    """Write all rows in this format, to the file or else to stdout. `on_print` is called before
    each write to stdout, which cannot be taken back."""
    if output == "table":
        titles = {str(number): name for number, name in enumerate(result.columns)}
        for page in _pages(_as_text(result)):
            on_print()
            emit_rows(output, [dict(zip(titles, row, strict=True)) for row in page], titles)
    elif output == "parquet":
        rewritten(result, _for_parquet).write_parquet(str(file), compression="zstd")
    else:
        texts = _json(result) if output == "json" else _csv(result, for_spreadsheet)
        if file is None:
            for text in texts:
                on_print()
                emit_bytes(text.encode())
        else:
            with file.open("wb") as opened:
                opened.writelines(map(str.encode, texts))


@contextmanager
def when_whole(path: Path) -> Iterator[Path]:
    """Yield a temporary path to write to. If the block succeeds, that file is synced and atomically
    replaces `path`; otherwise `path` is untouched."""
    try:
        if path.exists() and not path.is_file():
            raise Invalid(f"{path} is not a regular file; without --file, results go to stdout")
        final = path.resolve()
        with TemporaryDirectory(prefix=".quorate-sql-", dir=final.parent) as folder:
            draft = Path(folder, "draft")
            yield draft
            with draft.open("rb") as written:
                system.sync(written.fileno())
            if final.exists():
                draft.chmod(final.stat().st_mode)
            draft.replace(final)
    except OSError as error:
        raise Failed(f"cannot write {path}: {error.strerror or error}") from None


def _pages(result: Relation) -> Iterator[list[Any]]:
    """Yield the result's rows in full pages. An empty result yields one empty page.

    DuckDB may return a short batch, for example just before an error. Printing that would prevent
    the query's restart, and give it a table of its own.
    """
    try:
        with result.to_arrow_reader(PAGE_ROWS) as batches:
            rows = chain.from_iterable(
                zip(*(column.to_pylist() for column in batch.columns), strict=True)
                for batch in batches
            )
            yield list(islice(rows, PAGE_ROWS))
            while page := list(islice(rows, PAGE_ROWS)):
                yield page
    except OSError as error:  # Arrow passes on the query's error as this type.
        raise Error(str(error)) from None


def _as_text(result: Relation) -> Relation:
    return result.project("columns(*)::varchar")


def _for_parquet(value: str, kind: Any, column: str) -> str:
    """Wrap the SQL expression `value` so that writing it to Parquet either preserves it exactly or
    fails the query.

    Otherwise DuckDB would silently write a 128-bit integer, such as a sum, as a double, truncate an
    interval, and convert a time of day to UTC.
    """
    if kind.id in ("hugeint", "uhugeint"):
        is_lost = f"try_cast({value} as decimal(38, 0)) is null and {value} is not null"
        what, value = (
            "an integer of more than 38 digits; cast it to varchar",
            f"{value}::decimal(38, 0)",
        )
    elif kind.id == "interval":
        is_lost = f"microsecond({value}) % 1000 <> 0 or contains({value}::varchar, '-')"
        what = "a negative interval, or one finer than milliseconds; epoch_us() gives a number"
    elif kind.id == "time with time zone":
        is_lost, what = (
            f"timezone({value}) <> 0",
            "a time of day with an offset; cast it to varchar",
        )
    else:
        return value
    refusal = literal(f"Parquet cannot hold the column {column}, which has {what}")
    return f"case when {is_lost} then error({refusal}) else {value} end"


def _json(result: Relation) -> Iterator[str]:
    """Yield the result as one JSON array of objects. NaN and infinities become strings.

    DuckDB would round long numbers within values of the type JSON. So such a value passes through
    it as a hex string with a random marker, and is decoded here.
    """
    marker = uuid4().hex
    marked = re.compile(f'"{marker}([0-9A-F]*)"')

    def protected(value: str, kind: Any, column: str) -> str:
        is_long, hidden = (
            f"regexp_matches({value}, '[0-9.]{{16}}')",
            f"'{marker}' || hex({value}::varchar)",
        )
        return f"if({is_long}, to_json({hidden}), {value})" if str(kind) == "JSON" else value

    before = "["
    for page in _pages(rewritten(result, protected).project("to_json(struct_pack(*columns(*)))")):
        rows = (marked.sub(lambda found: bytes.fromhex(found[1]).decode(), row) for (row,) in page)
        text = ",\n".join(map(printable_json, rows))
        if "NaN" in text or "Infinity" in text:
            text = _NOT_FINITE.sub(lambda found: f'"{found[1]}"' if found[1] else found[0], text)
        yield before + text
        before = ",\n"
    yield "]\n"


def _csv(result: Relation, for_spreadsheet: bool) -> Iterator[str]:
    are_texts = [kind.id in _TEXTS for kind in result.types] if for_spreadsheet else []
    header = _csv_line(result.columns)
    if for_spreadsheet:
        header = _spreadsheet_line(result.columns, [True] * len(are_texts))
    for page in _pages(_as_text(result)):
        lines = (_spreadsheet_line(x, are_texts) if for_spreadsheet else _csv_line(x) for x in page)
        yield header + "".join(lines)
        header = ""


def _spreadsheet_line(cells: Iterable[str | None], are_texts: list[bool]) -> str:
    """Format a CSV line for spreadsheets. Everything but numbers is quoted, because some also split
    at `;` and at tabs, and text that looks like a formula gets a leading apostrophe."""

    def shown(cell: str | None, is_text: bool) -> str:
        if cell is None or (not is_text and _NUMBER.fullmatch(cell)):
            return cell or ""
        return _in_quotes(f"'{cell}" if _FORMULA.match(cell) else cell)

    return ",".join(map(shown, cells, are_texts, strict=False)) + "\n"


def _csv_line(cells: Iterable[str | None]) -> str:
    """Format a CSV line in which an empty string is quoted and null is not."""
    return ",".join("" if cell is None else _quoted(cell) for cell in cells) + "\n"


def _quoted(cell: str) -> str:
    return _in_quotes(cell) if _NEEDS_QUOTES.search(cell) else cell


def _in_quotes(cell: str) -> str:
    return '"' + cell.replace('"', '""') + '"'
