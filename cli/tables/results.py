"""Writes the result of a query while it arrives. DuckDB turns values into text, with all digits."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from duckdb import DuckDBPyRelation as Relation
from duckdb import Error, SQLExpression

from cli.errors import Failed, Invalid
from cli.terminal.output import emit_bytes, emit_rows
from metadata.input.text import printable_json
from raftlog import system

PAGE_ROWS: Final = 10_000
_NOT_FINITE: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|(NaN|-?Infinity)')
_NEEDS_QUOTES: Final = re.compile(r'[",\r\n]|^$')


def write(result: Relation, output: str, file: Path | None) -> None:
    """Write all rows in this format, to the file or else to stdout."""
    if output == "table":
        titles = {str(number): name for number, name in enumerate(result.columns)}
        for page in _filled(_pages(_as_text(result))):
            emit_rows(output, [dict(zip(titles, row, strict=True)) for row in page], titles)
    elif output == "parquet":
        _with_exact_sums(result).write_parquet(str(file), compression="zstd")
    else:
        texts = _json(result) if output == "json" else _csv(result)
        if file is None:
            for text in texts:
                emit_bytes(text.encode())
        else:
            with file.open("wb") as opened:
                opened.writelines(map(str.encode, texts))


@contextmanager
def when_whole(path: Path) -> Iterator[Path]:
    """A file to write, which takes the place of `path` if the block succeeds."""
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
    """Only the first page can be empty."""
    try:
        with result.to_arrow_reader(PAGE_ROWS) as batches:
            pages = (
                list(zip(*(column.to_pylist() for column in batch.columns), strict=True))
                for batch in batches
                if batch.num_rows
            )
            yield next(pages, [])
            yield from pages
    except OSError as error:  # Arrow passes on the query's error as this type.
        raise Error(str(error)) from None


def _filled(pages: Iterable[list[Any]]) -> Iterator[list[Any]]:
    """Join short pages, because each page of a table has a header."""
    rows = chain.from_iterable(pages)
    yield list(islice(rows, PAGE_ROWS))
    while page := list(islice(rows, PAGE_ROWS)):
        yield page


def _as_text(result: Relation) -> Relation:
    return result.project("columns(*)::varchar")


def _with_exact_sums(result: Relation) -> Relation:
    """A sum of integers has 128 bits, which DuckDB would write to Parquet as a double."""
    columns = []
    for number, (name, kind) in enumerate(zip(result.columns, result.types, strict=True), 1):
        cast = "::decimal(38, 0)" if kind.id in ("hugeint", "uhugeint") else ""
        columns.append(SQLExpression(f"#{number}{cast}").alias(name))
    return result.project(*columns)


def _json(result: Relation) -> Iterator[str]:
    """One array of objects. JSON has no numbers that are not finite, so these become strings."""
    before = "["
    for page in _pages(result.project("to_json(struct_pack(*columns(*)))")):
        text = ",\n".join(printable_json(row) for (row,) in page)
        if "NaN" in text or "Infinity" in text:
            text = _NOT_FINITE.sub(lambda found: f'"{found[1]}"' if found[1] else found[0], text)
        yield before + text
        before = ",\n"
    yield "]\n"


def _csv(result: Relation) -> Iterator[str]:
    header = _csv_line(result.columns)
    for page in _pages(_as_text(result)):
        yield header + "".join(map(_csv_line, page))
        header = ""


def _csv_line(cells: Iterable[str | None]) -> str:
    """Empty text is quoted and null is not, which the module `csv` of Python 3.11 cannot do."""
    return ",".join("" if cell is None else _quoted(cell) for cell in cells) + "\n"


def _quoted(cell: str) -> str:
    return '"' + cell.replace('"', '""') + '"' if _NEEDS_QUOTES.search(cell) else cell
