"""Follows whether the current test has failed, which pytest does not tell fixtures."""

from collections.abc import Generator
from typing import Any

import pytest


class CurrentOutcome:
    def __init__(self) -> None:
        self.has_failed = False
        self.is_in_test = False
        """Whether a test function runs. A report is then that of a subtest."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        self.has_failed = False

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self) -> Generator[None, Any]:
        self.is_in_test = True
        yield
        self.is_in_test = False

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any]:
        report = (yield).get_result()
        self.has_failed |= report.failed if self.is_in_test else call.excinfo is not None
