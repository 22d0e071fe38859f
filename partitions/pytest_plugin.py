"""The pytest fixtures `kafka` and `kafka_broker`, for tests of any project (docs/start/testing.md).

pytest imports this in every project of an environment with quorate, as
`_quorate.partitions.pytest_plugin`. The project may have its own `partitions` or `raftlog`, so
none of our packages is imported by its name, here or in this package's `__init__`. It may also have
an old pytest, so this uses no stash and no new-style hook wrappers.
"""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator
from contextlib import ExitStack, nullcontext, suppress
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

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
NO_FIXTURE = (
    "the test is marked for faults, but there are no brokers to inject them into: "
    "have it use the fixture `kafka` or `kafka_broker`"
)
NO_CLIENT = (
    "the faults hit the brokers at {}, to which no client of the test has sent a request: "
    "connect to `kafka.bootstrap`, or name `kafka_broker` among the test's fixtures"
)
OTHER_SIZE = (
    "the test asks for brokers={}, but uses `kafka_broker`, which has {} for the whole session: "
    "give all marked tests that use it the same number"
)
ARGUMENTS = {"bad_day": ("brokers",), "nemesis": ("seed", "faults", "brokers")}
BROKERS = 3
_configs: list[pytest.Config] = []
"""This has the configuration of each pytest run in this process, the innermost run last."""


def pytest_configure(config: pytest.Config) -> None:
    _configs.append(config)
    config.add_cleanup(lambda: _configs.remove(config))


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    if pluginmanager.has_plugin(Faults.NAME):
        return
    pluginmanager.register(Faults(), Faults.NAME)
    parser.addini("kafka_apply", "A file of `quorate apply` for the Kafka brokers, below rootdir.")
    parser.getgroup("kafka").addoption(
        "--nemesis-seed",
        type=int,
        help="Seed of tests that are marked `nemesis`. [default: random]",
    )


def _testbroker() -> ModuleType:
    """Import and return the module `testbroker`. If the project under test has already imported it
    as `partitions.testbroker`, reuse that module instead of loading a second copy."""
    imported = sys.modules.get("partitions.testbroker")
    if imported and Path(imported.__file__ or "").parent == Path(__file__).parent:
        return imported
    return import_module(".testbroker", __package__)


@pytest.fixture(scope="session")
def kafka_broker() -> Iterator[Kafka]:
    """Provide one Kafka broker for the whole session, which keeps its topics between tests.

    `kafka_broker.bootstrap` is its address. If a test that is marked `bad_day` or `nemesis` uses
    this fixture, the fixture is the cluster into which the faults are injected.
    """
    faults = _faults(_configs[-1]) if _configs else Faults()
    size = faults.shared_size
    with nullcontext(faults.cluster(size)) if size else _testbroker().kafka_broker() as broker:
        if faults.is_shared:  # Otherwise `kafka` makes the topics anew for each test.
            _apply(_configs[-1], broker)
        yield broker


def _apply(config: pytest.Config, broker: Kafka) -> None:
    if file := config.getini("kafka_apply"):
        try:
            broker.apply(config.rootpath / file)
        except RuntimeError as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None


@pytest.fixture
def _kafka_faults(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the Kafka cluster for a test with one of the fault injection marks, `bad_day` or
    `nemesis`, and end all faults after the test."""
    faults = _faults(request.config)
    try:
        size = faults.size_for(request.node)
    except ValueError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    brokers = faults.cluster(size)
    brokers.begin_test()
    faults.brokers[request.node] = brokers
    yield brokers
    brokers.heal()


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the session's Kafka broker, and delete the topics that the test has created.

    `kafka.bootstrap` is its address, and `kafka.schema_registry` the URL of an empty registry.
    """
    is_marked = _is_marked(request.node)
    broker: Kafka = request.getfixturevalue("_kafka_faults" if is_marked else "kafka_broker")
    before = broker.topics()
    # Brokers validate records only against `_schemas`, where the session has the file's schemas.
    shares_schemas = request.config.getini("kafka_apply") and "_schemas" in before
    try:
        with nullcontext() if shares_schemas else broker.own_schema_registry():
            _apply(request.config, broker)
            yield broker
    finally:
        if is_marked or _faults(request.config).shared_size:
            broker.heal()
        broker.delete_topics(broker.topics() - before)


def _faults(config: pytest.Config) -> Faults:
    faults: Any = config.pluginmanager.get_plugin(Faults.NAME)
    return faults or Faults()


def _is_marked(item: pytest.Item) -> bool:
    return any(map(item.get_closest_marker, ARGUMENTS))


def _shares(item: pytest.Item) -> bool:
    return "kafka_broker" in getattr(item, "fixturenames", ())


def _arguments(item: pytest.Item) -> dict[str, Any]:
    """Return the arguments of a test's `bad_day` and `nemesis` marks by name. Raises ValueError if
    one is invalid."""
    found: dict[str, Any] = {}
    for name, known in ARGUMENTS.items():
        if mark := item.get_closest_marker(name):
            if len(mark.args) > len(known) or mark.kwargs.keys() - known[len(mark.args) :]:
                raise ValueError(f"the mark `{name}` takes only {', '.join(known)}, each once")
            found |= dict(zip(known, mark.args, strict=False), **mark.kwargs)
    size = found.get("brokers", BROKERS)
    if type(size) is not int or size < 1:
        raise ValueError(f"brokers={size!r} is not a number of brokers")
    if isinstance(found.get("faults"), str):
        found["faults"] = found["faults"].split(",")
    return found


class Faults:
    """The pytest hooks that inject faults into tests marked `bad_day` or `nemesis`. They are
    registered once, even if a project also imports this module by its public name."""

    NAME = "quorate-faults"

    def __init__(self) -> None:
        self.is_shared = False
        """This is true if some collected test uses the fixture `kafka_broker` directly."""
        self.shared_size = 0
        """If tests that are marked for fault injection use the fixture `kafka_broker`, this is the
        number of brokers in that fixture's cluster. Otherwise it is 0."""
        self.brokers: dict[pytest.Item, Kafka] = {}
        self._seeds: dict[pytest.Item, int] = {}
        self._clusters: dict[int, Kafka] = {}
        self._running = ExitStack()

    def cluster(self, size: int) -> Kafka:
        """Return the cluster of `size` brokers that this pytest session's fault injection tests
        share, and start it at its first use."""
        if size not in self._clusters:
            self._clusters[size] = self._running.enter_context(_testbroker().bad_day(size))
        return self._clusters[size]

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        self._running.close()

    def pytest_configure(self, config: pytest.Config) -> None:
        for marker in MARKERS:
            config.addinivalue_line("markers", marker)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Decide whether the fixture `kafka_broker` is a single broker or a cluster with fault
        injection. It is a cluster if any collected test uses it and is marked `bad_day` or
        `nemesis`."""
        self.is_shared = any(map(_shares, session.items))
        sharing: list[Any] = [item for item in session.items if _shares(item) and _is_marked(item)]
        sizes = []
        for item in sharing:
            if "_kafka_faults" not in item.fixturenames:
                item.fixturenames.append("_kafka_faults")
            with suppress(ValueError, KeyError):  # a wrong mark fails its own test
                sizes.append(_arguments(item)["brokers"])
        if sharing:
            self.shared_size = max(sizes, default=BROKERS)

    def size_for(self, item: pytest.Item) -> int:
        """Return how many brokers a test that is marked for fault injection gets. Raises ValueError
        if its mark is invalid, or if the test uses the fixture `kafka_broker` and asks for another
        number than that fixture's cluster has."""
        shared = self.shared_size if _shares(item) else 0
        size: int = _arguments(item).get("brokers", shared or BROKERS)
        if shared and size != shared:
            raise ValueError(OTHER_SIZE.format(size, shared))
        return size

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Inject faults only during the test itself, not during the setup of its fixtures."""
        if not item.get_closest_marker("nemesis"):
            return
        if item not in self.brokers:
            pytest.fail(NO_FIXTURE, pytrace=False)
        from random import getrandbits

        arguments, asked = _arguments(item), item.config.getoption("nemesis_seed")
        seed = arguments.get("seed") if asked is None else asked
        self._seeds[item] = getrandbits(32) if seed is None else seed
        self.brokers[item].nemesis(arguments.get("faults", FAULTS), self._seeds[item])

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any, None]:
        """Heal the cluster before the test's teardown. If the test failed, add the injected faults
        to its report, and the command that repeats them."""
        story: list[str] = []
        if call.when == "call" and item in self.brokers:
            try:
                self._finish(item, story, has_passed=call.excinfo is None)
            except (Exception, pytest.fail.Exception):
                call.excinfo = call.excinfo or pytest.ExceptionInfo.from_current()
        outcome = yield
        if story and (report := outcome.get_result()).failed:
            report.sections.append(("Faults of the Kafka brokers", "\n".join(story)))

    def _finish(self, item: pytest.Item, story: list[str], *, has_passed: bool) -> None:
        """Heal the test's cluster, and append a description of the injected faults to `story`. A
        test that has passed is failed if it had faults but sent no request to the cluster, and gets
        a warning if a fault never occurred."""
        from shlex import quote

        brokers = self.brokers[item]
        had_faults, (requests, unmet) = bool(brokers.story()), brokers.traffic()
        brokers.heal()
        story += brokers.story()
        if item in self._seeds:
            story += ["", f"again: pytest {quote(item.nodeid)} --nemesis-seed={self._seeds[item]}"]
        if not has_passed:
            return
        if had_faults and not requests:
            pytest.fail(NO_CLIENT.format(brokers.bootstrap), pytrace=False)
        if item in self._seeds and not had_faults:
            item.warn(pytest.PytestWarning(TOO_SHORT))
        for api in unmet:
            item.warn(pytest.PytestWarning(f"no request has met the fault that waited for {api}"))
