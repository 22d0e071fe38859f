"""The pytest fixtures `kafka` and `kafka_broker`, for tests of any project (docs/start/testing.md).

pytest imports this in every project of an environment with quorate, as
`_quorate.partitions.pytest_plugin`. The project may have its own `partitions` or `raftlog`, so
none of our packages is imported by its name, here or in this package's `__init__`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator, Iterator
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

MARKERS = (
    "bad_day(brokers=3): the test can inject faults into the brokers of `kafka`, for example "
    '`kafka.kill_leader("orders")`',
    "nemesis(seed=None, faults=..., brokers=3): brokers crash, pause and are partitioned while "
    "the test runs, in an order from the seed",
)
TOO_SHORT = (
    "the test ended before its first fault, so it shows nothing of faults: "
    "have it do more, for some seconds"
)
FAULTS = ("kill", "pause", "partition", "slow")
DAY = pytest.StashKey["Kafka"]()
"""The brokers of a marked test, in its stash."""
SEED = pytest.StashKey[int]()


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    if pluginmanager.has_plugin(Faults.NAME):
        return
    pluginmanager.register(Faults(), Faults.NAME)
    parser.getgroup("kafka").addoption(
        "--nemesis-seed",
        type=int,
        help="Seed of tests that are marked `nemesis`. [default: random]",
    )


def _testbroker() -> ModuleType:
    """The module beside this one: the very one that the project has imported, if it has."""
    imported = sys.modules.get("partitions.testbroker")
    if imported and Path(imported.__file__ or "").parent == Path(__file__).parent:
        return imported
    return import_module(".testbroker", __package__)


@pytest.fixture(scope="session")
def kafka_broker() -> Iterator[Kafka]:
    """A Kafka broker for the whole session, which keeps its topics; `kafka_broker.bootstrap` is its
    address."""
    with _testbroker().kafka_broker() as broker:
        yield broker


@pytest.fixture(scope="session")
def _bad_days() -> Iterator[Callable[[int], Kafka]]:
    """A function that returns a cluster of this many brokers, started at first use."""
    from contextlib import ExitStack
    from functools import cache

    with ExitStack() as stack:
        yield cache(lambda brokers: stack.enter_context(_testbroker().bad_day(brokers)))


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """The session's Kafka broker; topics created during a test are deleted after it.

    `kafka.bootstrap` is its address, and `kafka.schema_registry` the URL of an empty registry.
    """
    marker = _marker(request.node)
    if marker is None:
        broker: Kafka = request.getfixturevalue("kafka_broker")
    else:
        broker = request.getfixturevalue("_bad_days")(marker.kwargs.get("brokers", 3))
        broker.begin_test()
        if faults := request.config.pluginmanager.get_plugin(Faults.NAME):
            faults.watch(request.node, broker)
    before = broker.topics()
    with broker.own_schema_registry():
        yield broker
    if marker is not None:
        broker.heal()
    broker.delete_topics(broker.topics() - before)


def _marker(item: pytest.Item) -> pytest.Mark | None:
    return item.get_closest_marker("nemesis") or item.get_closest_marker("bad_day")


class Faults:
    """The hooks for marked tests. They are registered once, even if a project also imports this
    module by its public name."""

    NAME = "quorate-faults"

    def pytest_configure(self, config: pytest.Config) -> None:
        for marker in MARKERS:
            config.addinivalue_line("markers", marker)

    def watch(self, item: pytest.Item, brokers: Kafka) -> None:
        """The test's faults concern these brokers."""
        item.stash[DAY] = brokers

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, object, object]:
        """Inject faults only during the test itself, not during the setup and teardown of its
        fixtures."""
        if DAY not in item.stash:
            return (yield)
        brokers, marker = item.stash[DAY], item.get_closest_marker("nemesis")
        try:
            if marker is not None:
                from random import getrandbits

                asked = item.config.getoption("nemesis_seed")
                seed = marker.kwargs.get("seed") if asked is None else asked
                item.stash[SEED] = getrandbits(32) if seed is None else seed
                brokers.nemesis(marker.kwargs.get("faults", FAULTS), item.stash[SEED])
            result = yield
            if marker is not None and not brokers.story():
                item.warn(pytest.PytestWarning(TOO_SHORT))
            return result
        finally:
            brokers.heal()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Add the injected faults to the report of a failed test, and the command to repeat it."""
        report = yield
        if DAY in item.stash and call.when == "call" and report.failed:
            story = item.stash[DAY].story()
            if SEED in item.stash:
                from shlex import quote

                story += [
                    "",
                    f"again: pytest {quote(item.nodeid)} --nemesis-seed={item.stash[SEED]}",
                ]
            report.sections.append(("Faults of the Kafka brokers", "\n".join(story)))
        return report
