"""The sizes of a run, and its figures beside the wanted ones."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import click

from bench.table import say

GB = 10**9
PAUSE_MS_MAX = 20.0


class Sizes(NamedTuple):
    """The defaults are those for which figures are wanted."""

    replay_gb: float = 2.4
    gb: float = 20.0
    tb: float = 10.0
    partitions: int = 5_000
    round_s: float = 10.0
    rounds: int = 3


class Pause(NamedTuple):
    """The longest pause of the event loops, and the most processor time that one pause used."""

    ms: float
    processor_ms: float


class Report:
    """Prints figures as they come, and keeps them for a table at the end."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def at_most(self, what: str, measured: float, unit: str, limit: float, **more: Any) -> None:
        """A figure of which less is better."""
        self._add(what, measured, unit, f"at most {_plain(limit)}", measured <= limit, more)

    def at_least(self, what: str, measured: float, unit: str, limit: float, **more: Any) -> None:
        """A figure of which more is better."""
        self._add(what, measured, unit, f"at least {_plain(limit)}", measured >= limit, more)

    def pause(self, during: str, pauses: Sequence[Pause], **more: Any) -> None:
        """The longest of these."""
        ms, processor_ms = map(max, zip(*pauses, strict=True))
        what = f"longest pause, {during}"
        self.at_most(what, ms, "ms", PAUSE_MS_MAX, processor_ms=processor_ms, **more)

    def note(self, line: str) -> None:
        """A line that belongs in the table."""
        self.lines.append(line)
        click.echo(line)

    def _add(
        self, what: str, measured: float, unit: str, wanted: str, met: bool, more: dict[str, Any]
    ) -> None:
        details = "".join(f"  {key}={_plain(value)}" for key, value in more.items())
        verdict = "met" if met else "MISSED"
        self.note(f"{what:<58} {_plain(measured):>8} {unit:<5} {wanted:<15} {verdict:<6}{details}")


def progress(what: str, **figures: Any) -> None:
    """A line that does not belong in the table."""
    say(f"  {what}", **figures)


def _plain(value: Any) -> str:
    return f"{value:,.2f}".rstrip("0").rstrip(".") if isinstance(value, float) else str(value)
