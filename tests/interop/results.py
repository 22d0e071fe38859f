"""What became of a call of a tool, or of a test."""

import traceback
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import pytest

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"


class Result(NamedTuple):
    """One of the three, and what was printed; for a test that skipped itself, its reason."""

    state: str
    output: str


ERRORS = (Exception, SystemExit, pytest.fail.Exception)
"""These fail a row, and not the run. Helpers from benchmarks and tests raise the last two."""


def failed(logs: str = "") -> Result:
    """The result for the exception that is being handled."""
    return Result(FAILED, f"{logs}\n{traceback.format_exc()}".lstrip())


def result_of(attempt: Callable[..., Result], *arguments: object) -> Result:
    try:
        return attempt(*arguments)
    except ERRORS:
        return failed()


def contained(
    name: str, rows: Iterable[tuple[str, list[Result]]]
) -> Iterator[tuple[str, list[Result]]]:
    """The rows. If what they share fails, such as their cluster, a failed row `name` ends them."""
    try:
        yield from rows
    except ERRORS:
        traceback.print_exc()
        yield name, [failed()]
