"""Cleans up around tests where the fixture `kafka` does not: group members and rebalances."""

from collections.abc import Collection, Generator
from typing import Any

import pytest

from .clusters import SessionClusters
from .outcome import CurrentOutcome
from .overrides import uses_ours


class SessionCleanup:
    def __init__(self, clusters: SessionClusters, outcome: CurrentOutcome) -> None:
        self._clusters = clusters
        self._outcome = outcome
        self._members: Collection[Any] | None = None
        """The members of the session's groups before the current test, if it lacks `kafka`."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._members = None
        if self._clusters.shares(item):
            if uses_ours(item, "kafka_broker") or not uses_ours(item, "kafka"):
                self._keep_new_topics()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, Any]:
        if fixturedef.scope != "function":
            self._keep_new_topics()
        else:
            self._clean_groups_before(request.node)
        yield

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        self._clean_groups_before(item)

    def _clean_groups_before(self, item: pytest.Item) -> None:
        """Do for the groups what `kafka` does, if a test uses the session's cluster without it.
        This is called once the fixtures that outlive the test are set up."""
        if (
            self._clusters.session
            and self._members is None
            and self._clusters.shares(item)
            and not uses_ours(item, "kafka")
        ):
            self._members = self._clusters.session._admin.clean_groups()

    def _keep_new_topics(self) -> None:
        """Let topics that are created outside of tests remain, even with an earlier test's name."""
        for cluster in self._clusters.running():
            cluster._admin.deleted.clear()

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self) -> None:
        """End the rebalances of a test without `kafka`, and remove its members if it has failed."""
        for cluster in self._clusters.running():
            cluster._end_rebalances()
        if self._clusters.session and self._members is not None and self._outcome.has_failed:
            self._clusters.session._admin.clean_groups(only=self._members)
