"""Injects faults into marked tests, heals them, and adds them to the report of a failed test."""

from collections.abc import Generator
from random import getrandbits
from shlex import quote
from typing import TYPE_CHECKING, Any

import pytest

from .marks import arguments_of, is_declared_by_project
from .outcome import CurrentOutcome

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

TOO_SHORT = (
    "the test ended before its first fault, so it shows nothing of faults: "
    "have it do more, for some seconds"
)
FAULTS = ("kill", "pause", "partition", "slow")
NO_FIXTURE = (
    "the test is marked for faults, but there are no brokers to inject them into: "
    "have it use the fixture `kafka` or `kafka_broker`. If `nemesis` is a mark of your own, "
    "register it under `markers` in pytest's settings"
)
NO_CLIENT = (
    "the faults hit the brokers at {}, to which no client of the test has sent a request: "
    "connect to `kafka.bootstrap`, or name `kafka_broker` among the test's fixtures"
)


class FaultHooks:
    def __init__(self, outcome: CurrentOutcome) -> None:
        self._outcome = outcome
        self.brokers: dict[pytest.Item, Kafka] = {}
        self._seeds: dict[pytest.Item, int] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Inject faults only during the test itself, not during the setup of its fixtures."""
        if not item.get_closest_marker("nemesis"):
            return
        if item not in self.brokers:
            if is_declared_by_project(item.config, "nemesis"):
                return
            pytest.fail(NO_FIXTURE, pytrace=False)
        arguments, asked = arguments_of(item), item.config.getoption("nemesis_seed")
        seed = arguments.get("seed") if asked is None else asked
        self._seeds[item] = getrandbits(32) if seed is None else seed
        self.brokers[item].nemesis(arguments.get("faults", FAULTS), self._seeds[item])

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any]:
        """Heal the cluster before the test's teardown. If the test failed, add the injected faults
        to its report, and the command that repeats them."""
        story: list[str] = []
        if call.when == "call" and item in self.brokers and not self._outcome.is_in_test:
            try:
                self._finish(item, story, has_passed=not (call.excinfo or self._outcome.has_failed))
            except Exception, pytest.fail.Exception:
                call.excinfo = call.excinfo or pytest.ExceptionInfo.from_current()
        report = (yield).get_result()
        if self._outcome.is_in_test and report.failed and item in self.brokers:
            story = self._story(item)
        if story and report.failed:
            report.sections.append(("Faults of the Kafka brokers", "\n".join(story)))

    def _story(self, item: pytest.Item) -> list[str]:
        story = self.brokers[item].story()
        if item in self._seeds:
            story += ["", f"again: pytest {quote(item.nodeid)} --nemesis-seed={self._seeds[item]}"]
        return story

    def _finish(self, item: pytest.Item, story: list[str], *, has_passed: bool) -> None:
        """Heal the test's cluster, and append a description of the injected faults to `story`. A
        test that has passed is failed if it had faults but sent no request to the cluster, and gets
        a warning if a fault never occurred."""
        brokers = self.brokers[item]
        had_faults, (requests, unmet) = bool(brokers.story()), brokers.traffic()
        brokers.heal()
        story += self._story(item)
        if not has_passed:
            return
        if had_faults and not requests:
            pytest.fail(NO_CLIENT.format(brokers.bootstrap), pytrace=False)
        if item in self._seeds and not had_faults:
            item.warn(pytest.PytestWarning(TOO_SHORT))
        for api in unmet:
            item.warn(pytest.PytestWarning(f"no request has met the fault that waited for {api}"))
