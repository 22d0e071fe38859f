"""Adds hints to pytest's summary: on the shared cluster, and on topics deleted under clients."""

from collections.abc import Generator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

DELETED = "topic {topic!r} was deleted after {test}{more}, while group {group!r} still read it"
CURE = (
    "Such a consumer may miss the records of later tests. Close it before its test ends. If it "
    "runs for the whole session, create its topics in a fixture that uses `kafka_broker`, or with "
    "`kafka_apply`."
)
TRANSACTIONAL = (
    "{test}{more} did not pass, after topics were deleted on brokers with transactional producers. "
    "Such a producer that outlives its test does not create a deleted topic again, but waits for "
    "it. Give each test its own producer, or create the topics in a fixture that uses "
    "`kafka_broker`, or with `kafka_apply`."
)


class SummaryHints:
    def __init__(self) -> None:
        self.cluster_notes: list[str] = []
        """Sentences on the shared cluster's size and restart, which no report has carried yet."""
        self._reported_notes: dict[str, None] = {}
        self.still_read: set[tuple[str, str]] = set()
        """Each topic that the current clean-up has deleted under a live group: (group, topic)."""
        self._deleted_after: dict[tuple[str, str], list[str]] = {}
        """The tests after which that has happened, by group and topic."""
        self.with_transactions: set[Kafka] = set()
        """The clusters that have lost topics which a transactional producer may have used."""
        self.is_after_transactions = False
        """Whether the test that is being set up has such a cluster."""
        self._not_passed: list[str] = []
        """Those tests, until they pass: one that hangs may never get a report."""

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Any]:
        report = (yield).get_result()
        if self.still_read:  # The report carries it from a worker of xdist to the summary.
            report.kafka_still_read, self.still_read = sorted(self.still_read), set()
        if self.cluster_notes:
            report.kafka_cluster_notes = self.cluster_notes.copy()
            self.cluster_notes.clear()
        if self.is_after_transactions:
            report.kafka_after_transactions, self.is_after_transactions = True, False

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reported_notes |= dict.fromkeys(getattr(report, "kafka_cluster_notes", ()))
        for group, topic in getattr(report, "kafka_still_read", ()):
            self._deleted_after.setdefault((group, topic), []).append(report.nodeid)
        if getattr(report, "kafka_after_transactions", False) and not report.skipped:
            self._not_passed.append(report.nodeid)
        is_subtest = hasattr(report, "context")
        has_passed = report.when == "call" and not (report.failed or is_subtest)
        if has_passed and report.nodeid in self._not_passed:
            self._not_passed.remove(report.nodeid)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        """Print the hints. A Python warning would fail the projects that forbid warnings."""
        if self._reported_notes:
            terminalreporter.section("The shared Kafka cluster", yellow=True)
            for note in self._reported_notes:
                terminalreporter.line(note)
        if self._deleted_after:
            terminalreporter.section("Kafka topics deleted under live consumers", yellow=True)
            for (group, topic), (test, *others) in self._deleted_after.items():
                more = f" and {len(others)} more" if others else ""
                terminalreporter.line(
                    DELETED.format(topic=topic, test=test, more=more, group=group)
                )
            terminalreporter.line(CURE)
        if self._not_passed:
            test, *others = self._not_passed
            more = f" and {len(others)} more" if others else ""
            terminalreporter.section("Kafka topics deleted after transactions", yellow=True)
            terminalreporter.line(TRANSACTIONAL.format(test=test, more=more))
