"""The outcome and the duration of each test, as the steps of `.ci/checks.py` record them.

Each step has a file in `build/results`, with a line of JSON for each test. The file is removed
before a run, unless that is resumed.
"""

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.levels import module_of

FOLDER = Path(__file__).parents[1] / "build/results"


class Result(NamedTuple):
    test: str
    outcome: str
    """`passed`, `skipped`, `failed`, or `error` if the teardown has failed."""
    seconds: float
    """With the set-up and the teardown."""
    processor_s: float
    """With that of the child processes that have ended meanwhile."""
    properties: dict[str, object]
    """What the test gave to the fixture `record_property`."""


def read(paths: Iterable[Path]) -> list[Result]:
    found = []
    for path in paths:
        for line in path.read_text().splitlines():
            with suppress(ValueError):  # A killed run may leave half a line.
                found.append(Result(**json.loads(line)))
    return found


def passed(results: Iterable[Result]) -> set[str]:
    """The tests that a resumed run leaves out.

    A shared fixture is torn down with its last test, but may then find the fault of an earlier one.
    So after such an error, the whole module runs again.
    """
    tests = set()
    for result in results:
        if result.outcome == "passed":
            tests.add(result.test)
        elif result.outcome == "error":
            tests = {each for each in tests if module_of(each) != module_of(result.test)}
    return tests


def processor_s() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class Recorder:
    """A plugin that appends each test's result to a file."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._reports: list[pytest.TestReport] = []
        self._processor_s = 0.0

    def pytest_runtest_logstart(self) -> None:
        self._reports.clear()
        self._processor_s = processor_s()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.append(report)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        result = Result(
            test=nodeid,
            outcome=self._outcome(),
            seconds=round(sum(report.duration for report in self._reports), 4),
            processor_s=round(processor_s() - self._processor_s, 2),
            properties=dict(self._reports[-1].user_properties),
        )
        # One write, because the processes of a step share the file.
        with self._path.open("ab", buffering=0) as file:
            file.write(json.dumps(result._asdict()).encode() + b"\n")

    def _outcome(self) -> str:
        if self._reports[-1].failed:
            return "error"
        if any(report.failed for report in self._reports):
            return "failed"
        return "skipped" if any(report.skipped for report in self._reports) else "passed"
