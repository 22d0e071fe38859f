"""Configures the log of a broker or a store: one event per line, as text or JSON.

A line that cannot be written (a full disk, a closed pipe, a reader that stalls) is dropped. Logging
must neither raise nor wait, because the caller may be in the middle of a write to the write-ahead
log.
"""

import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, TextIO

from cli.lean_imports import import_structlog
from metadata.input.text import printable
from raftlog import log_writer

FORMATS = ("text", "json")


def configure(form: str, stream: str = "stdout") -> None:
    """Set up logging, with lines in the format `form`, one of FORMATS, written to `stream`: stdout
    or stderr.

    This also makes all threads share one malloc arena. That must happen before any thread starts,
    and every server calls this function first, which may start a thread to write the log. Call it
    before importing modules that log, or they import structlog with libraries that it does not
    need.
    """
    structlog = import_structlog()
    from partitions.broker.loggers import LOGGERS
    from raftlog.system import use_one_arena

    use_one_arena()
    structlog.configure(
        logger_factory=structlog.WriteLoggerFactory(_output(stream)),
        processors=[
            LOGGERS.keep,
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            partial(_render, _json() if form == "json" else _text(getattr(sys, stream).isatty())),
        ],
    )


def configure_at_first_line(form: str, stream: str) -> None:
    """Call `configure` before the first line is logged. That spares a short command, which usually
    logs nothing, the import of structlog."""
    from raftlog import logs

    logs.before_import(partial(configure, form, stream))


def _output(stream: str) -> Any:
    file = getattr(sys, stream)
    with suppress(OSError, RuntimeError):  # without a descriptor or a thread
        if file is getattr(sys, f"__{stream}__") and log_writer.has_reader(file.fileno()):
            return _ReadOutput(file)
    return _Output(stream)


class _ReadOutput:
    """Writes log lines to a stream that another process reads, through a thread, so that a stalled
    reader cannot block the caller. Each write must be a whole line."""

    def __init__(self, file: TextIO) -> None:
        self._encoding = file.encoding
        self._writer = log_writer.LogWriter(file.fileno(), _tell_dropped)

    def write(self, text: str) -> None:
        self._writer.write(text.encode(self._encoding, "backslashreplace"))

    def flush(self) -> None:
        """Do nothing, because the writer's thread flushes."""


def _tell_dropped(lines: int) -> None:
    import structlog

    structlog.get_logger().warning("log lines dropped: their reader has stalled", lines=lines)


class _Output:
    """Writes to `sys.stdout` or `sys.stderr`, and ignores write errors."""

    def __init__(self, stream: str) -> None:
        self._stream = stream

    def write(self, text: str) -> None:
        file = getattr(sys, self._stream)
        with suppress(OSError, ValueError):  # A closed file raises ValueError.
            try:
                file.write(text)
            except UnicodeEncodeError:
                file.write(text.encode("ascii", "backslashreplace").decode())

    def flush(self) -> None:
        with suppress(OSError, ValueError):
            getattr(sys, self._stream).flush()


def _render(steps: list[Callable[..., Any]], logger: Any, level: str, event: dict[str, Any]) -> Any:
    """Render a line. If one of its values cannot be rendered, keep only those that are text."""

    def rendered(line: Any) -> Any:
        for step in steps:
            line = step(logger, level, line)
        return line

    try:
        return rendered(dict(event))
    except Exception as error:
        texts = {name: value for name, value in event.items() if type(value) is str}
        return rendered({**texts, "log_error": type(error).__name__})


def _json() -> list[Callable[..., Any]]:
    """Return the processors that render JSON lines, with any traceback as a field."""
    import structlog

    return [
        structlog.processors.format_exc_info,
        structlog.processors.JSONRenderer(default=str, skipkeys=True),
    ]


def _text(colors: bool) -> list[Callable[..., Any]]:
    """Return the processors that render text lines. Tracebacks omit the values of variables, which
    may be clients' data."""
    import structlog

    return [_escape, structlog.dev.ConsoleRenderer(colors=colors, exception_formatter=_traceback)]


class _Literal:
    """Text that the renderer shows as it is, without quotes or further escapes."""

    def __init__(self, text: str) -> None:
        self._text = text

    def __repr__(self) -> str:
        return self._text


def _escape(_: Any, method: str, event: dict[str, Any]) -> dict[str, Any]:
    """Escape control characters in a log event. Clients choose many of its strings, and the
    renderer escapes only those that have spaces or quotes."""
    for name, value in event.items():
        if name == "event":
            event[name] = printable(value)
        elif isinstance(value, str) and name not in ("exception", "stack"):
            event[name] = value if value.isprintable() else _Literal(repr(value))
    return event


def _traceback(out: TextIO, raised: Any) -> None:
    """Write a traceback with control characters escaped, since exception messages may contain names
    that clients chose."""
    for part in traceback.format_exception(*raised):
        is_code = part.startswith(" ")
        out.write("\n" + printable(part.strip("\n"), "\n" if is_code else ""))
