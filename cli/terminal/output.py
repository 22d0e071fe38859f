"""Prints results on stdout, in the same way for all commands.

JSON output is one document, with keys in snake_case and in the given order. A table is drawn by
rich when stdout is a terminal, and otherwise as plain aligned columns that are never truncated.

Everything that commands print passes through here, and control characters are escaped here, because
clients choose many of the names.
"""

import errno
import io
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any, TextIO

from metadata.input.text import LAYOUT, printable, printable_json
from partitions.clients.tools.errors import Failed, SettingsRefused

_WRITE_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO)
STYLED_ROWS_MAX = 1000

Row = Mapping[str, Any]


def echo(*lines: str) -> None:
    """Print each argument as one line on stdout; without any, an empty line."""
    _write_line(sys.stdout, "\n".join(map(printable, lines)))


def note(*lines: str) -> None:
    """Print each argument as one line on stderr, for the user."""
    _write_line(sys.stderr, "\n".join(map(printable, lines)))


def show_failure(failure: Failed) -> None:
    """Print a failure on stderr."""
    text = f"quorate: {failure.message}"
    note(*(text.split("\n") if isinstance(failure, SettingsRefused) else [text]))


def note_json(document: object) -> None:
    """Print one JSON document on one line of stderr."""
    _write_json(sys.stderr, document)


def _write_line(stream: TextIO, text: str) -> None:
    stream.write(text + "\n")
    stream.flush()


def emit_bytes(data: bytes) -> None:
    """Write bytes to stdout unchanged. On a terminal, escape control characters and end the
    line."""
    if sys.stdout.isatty():
        _write_line(sys.stdout, printable(data, LAYOUT).removesuffix("\n"))
    else:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()


def for_terminal(text: str) -> bytes:
    """Encode text in stdout's encoding, escaping the characters that it lacks."""
    return text.encode(sys.stdout.encoding or "utf-8", "backslashreplace")


def replace_closed_streams() -> None:
    """Open the null device for each standard stream that the process was started without (`>&-`).

    Otherwise the next file that is opened would get that descriptor, and with it whatever libraries
    and child processes print. `sys.stdin` stays None, so that commands can tell a closed input from
    an empty one.
    """
    for descriptor, name in enumerate(("stdin", "stdout", "stderr")):
        if getattr(sys, name) is None:
            null = os.open(os.devnull, os.O_RDWR)  # It gets the lowest free descriptor.
            os.set_inheritable(null, null == descriptor)
            if name != "stdin":
                setattr(sys, name, os.fdopen(null, "w", errors="backslashreplace", closefd=False))


def require_stdout() -> None:
    """Raise Failed if the process was started without stdout. This is for commands that commit what
    they have printed."""
    if sys.__stdout__ is None:
        raise Failed("cannot write the output: standard output is closed")


def tolerate_any_text() -> None:
    """Make stdout escape the characters that the locale's encoding lacks, as stderr does."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")


def flush_stdout() -> OSError | None:
    """Flush stdout, and return None, or the error if that fails.

    After a failure, stdout is redirected to the null device. Otherwise the interpreter would flush
    it again at exit, and print a traceback.
    """
    try:
        sys.stdout.flush()
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return error
    return None


def is_of_output(error: OSError) -> bool:
    """Guess whether `error` comes from writing to stdout. Errors of other files carry a file name,
    or are raised as DiskFailed."""
    return error.filename is None and error.errno in _WRITE_ERRORS


def output_failed(error: OSError) -> Failed:
    """Build the failure for results that could not be written, for example to a full disk."""
    return Failed(f"cannot write the output: {error.strerror or error}")


def emit_json(document: object) -> None:
    """Print one JSON document on one line of stdout."""
    _write_json(sys.stdout, document)


def _write_json(stream: TextIO, document: object) -> None:
    _write_line(stream, _json_for(stream, document))


def _json_for(stream: TextIO, document: object) -> str:
    from cli.terminal import exact_json

    is_utf8 = (stream.encoding or "utf-8").lower() == "utf-8"
    return printable_json(exact_json.dumps(document, ensure_ascii=not is_utf8))


def emit_rows(output: str, rows: Sequence[Row], columns: Mapping[str, str]) -> None:
    """Print records: all of their keys as JSON, or the named columns (key -> title) as a table."""
    if output == "json":
        emit_json([dict(row) for row in rows])
        return
    if sys.stdout.isatty():
        _emit_rich(list(columns.values()), _cells(rows, columns))
    else:
        echo(*table_lines(rows, columns))


def emit_many_rows(output: str, rows: Iterable[Row], columns: Mapping[str, str]) -> None:
    """Print records like `emit_rows`, without holding them all. `rows` is read several times.

    A terminal's styled table is built in memory, so a long one is printed plain.
    """
    first = list(islice(rows, STYLED_ROWS_MAX + 1))
    if len(first) <= STYLED_ROWS_MAX:
        emit_rows(output, first, columns)
    elif output == "json":
        for number, row in enumerate(rows):
            sys.stdout.write((", " if number else "[") + _json_for(sys.stdout, dict(row)))
        _write_line(sys.stdout, "]")
    else:
        for line in _aligned(rows, columns):
            echo(line)


def table_lines(rows: Sequence[Row], columns: Mapping[str, str]) -> list[str]:
    """Return the titles and the records as lines of aligned columns, which are never truncated."""
    return list(_aligned(rows, columns))


def _aligned(rows: Iterable[Row], columns: Mapping[str, str]) -> Iterator[str]:
    titles = list(columns.values())
    widths = [len(title) for title in titles]
    for line in _cells(rows, columns):
        widths = [max(width, len(cell)) for width, cell in zip(widths, line, strict=True)]
    for line in chain([titles], _cells(rows, columns)):
        yield "  ".join(map(str.ljust, line, widths, strict=False)).rstrip()


def emit_record(output: str, record: Row) -> None:
    """Print one record: as a JSON object, or as lines of `name: value`."""
    if output == "json":
        emit_json(dict(record))
        return
    width = max((len(name) for name in record), default=0) + 1
    for name, value in record.items():
        echo(f"{name.replace('_', ' ') + ':':{width}} {_cell(value)}")


def _cell(value: Any) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return ",".join(map(printable, value)) or "-"
    return printable(value)


def _cells(rows: Iterable[Row], columns: Mapping[str, str]) -> Iterator[list[str]]:
    return ([_cell(row.get(key)) for key in columns] for row in rows)


def _emit_rich(titles: list[str], cells: Iterable[list[str]]) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    table = Table(box=box.SIMPLE_HEAD, pad_edge=False)
    for title in titles:
        table.add_column(Text(printable(title)))
    for line in cells:
        table.add_row(*(Text(cell) for cell in line))
    Console().print(table)
