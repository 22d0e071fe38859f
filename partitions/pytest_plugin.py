"""The pytest fixtures `kafka` and `kafka_broker`, for tests of any project (docs/start/testing.md).

pytest imports this in every project of an environment with quorate, as
`_quorate.partitions.pytest_plugin`. The project may have its own `partitions` or `raftlog`, so
none of our packages is imported by its name, here or in this package's `__init__`. It may also have
an old pytest, so this uses no stash and no new-style hook wrappers.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Generator, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from traceback import walk_tb
from types import ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple, cast

import pytest

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

MARKERS = (
    "kafka_broker(settings=None, secure=False): `kafka` is a broker with these settings, or with "
    "TLS, SCRAM and ACLs",
    "bad_day(brokers=3, settings=None, secure=False): the test can inject faults into the brokers "
    'of `kafka`, for example `kafka.kill_leader("orders")`',
    "nemesis(seed=None, faults=..., brokers=3, settings=None, secure=False): brokers crash, pause "
    "and are partitioned while the test runs, in an order from the seed",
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
    "the test asks for brokers={}, but uses {}, which has {} for the whole session: "
    "give all marked tests that use it the same number"
)
OF_THE_SESSION = (
    "the test's mark has `settings` or `secure`, but it uses {}, which runs for the "
    "whole session: use only `kafka`, or put `kafka_settings` or `kafka_secure` into pytest's "
    "settings"
)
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
UNDELETABLE = (
    "the fixture `kafka` deletes each test's topics, which delete.topic.enable=false forbids: use "
    "only the fixture `kafka_broker`, or `with kafka_broker(settings=...)`"
)
PORT_HELP = "A fixed port on localhost for the session's Kafka brokers, which then always start."
ONE_WORKER = (
    "kafka_port: {} workers of xdist cannot share port {}, because each has its own brokers: run "
    "with `-n 0`, or use `kafka.bootstrap` in place of a fixed port"
)
ARGUMENTS = {"kafka_broker": (), "bad_day": ("brokers",), "nemesis": ("seed", "faults", "brokers")}
KEYWORDS = ("settings", "secure")
"""The arguments that all marks have, only by name."""
TESTBROKER = "partitions.testbroker"
BROKERS = 3
FURTHER_MAX = 2
"""At most this many clusters with other settings than the session's are kept running."""
_configs: list[pytest.Config] = getattr(sys.modules.get(f"_quorate.{__name__}"), "_configs", [])
"""The configuration of each pytest run in this process, the innermost run last. A project that
imports the fixtures by their public name gets a second copy of this module, which shares it."""


class Options(NamedTuple):
    """How brokers are set up. Tests with equal options share them."""

    settings: frozenset[tuple[str, str]] = frozenset()
    secure: bool = False


def pytest_configure(config: pytest.Config) -> None:
    _configs.append(config)
    config.add_cleanup(lambda: _configs.remove(config))


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    if pluginmanager.has_plugin(Faults.NAME):
        return
    pluginmanager.register(Faults(), Faults.NAME)
    parser.addini("kafka_apply", "A file of `quorate apply` for the Kafka brokers, below rootdir.")
    parser.addini("kafka_settings", "Settings of the Kafka brokers, as NAME=VALUE.", "linelist")
    parser.addini("kafka_secure", "Give the Kafka brokers TLS, SCRAM and ACLs.", "bool", False)
    number: Any = "int" if getattr(pytest, "version_tuple", ()) >= (8, 4) else None
    parser.addini("kafka_port", PORT_HELP, number, 0)
    parser.getgroup("kafka").addoption(
        "--nemesis-seed",
        type=int,
        help="Seed of tests that are marked `nemesis`. [default: random]",
    )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, Any, None]:
    faults = _faults(item.config)
    faults.is_in_test = True
    yield
    faults.is_in_test = False


def _testbroker() -> ModuleType:
    """Import and return the module `testbroker`. If the project under test has already imported it
    as `partitions.testbroker`, reuse that module instead of loading a second copy."""
    imported = sys.modules.get("partitions.testbroker")
    if imported and Path(imported.__file__ or "").parent == Path(__file__).parent:
        return imported
    return import_module(".testbroker", __package__)


def _part(name: str) -> ModuleType:
    """Import a module of `fixture`. Projects that do not use the fixtures are spared that."""
    return import_module(f".fixture.{name}", __package__)


@pytest.fixture(scope="session")
def kafka_broker() -> Iterator[Kafka]:
    """Provide one Kafka broker for the whole session, which keeps its topics between tests.

    `kafka_broker.bootstrap` is its address. If a test that is marked `bad_day` or `nemesis` uses
    this fixture, the fixture is the cluster into which the faults are injected.
    """
    if _configs:
        yield _faults(_configs[-1]).session_broker(_configs[-1])
    else:  # The project has imported only the fixtures, without the hooks.
        with _testbroker().kafka_broker() as broker:
            yield broker


@contextmanager
def _refusals() -> Iterator[None]:
    """Fail the test with only the message of a ValueError, which says what to change."""
    try:
        yield
    except ValueError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None


def _apply(config: pytest.Config, broker: Kafka) -> None:
    if file := _setting(config, "kafka_apply"):
        try:
            broker.apply(config.rootpath / file)
        except RuntimeError as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None


@pytest.fixture
def _kafka_faults(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the Kafka cluster for a test with one of the fault injection marks, `bad_day` or
    `nemesis`, and end all faults after the test."""
    faults = _faults(request.config)
    with _refusals():
        brokers = faults.cluster(faults.size_for(request.node), _of_test(request.node))
    brokers.begin_test()
    faults.brokers[request.node] = brokers
    yield brokers
    brokers.heal()


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the session's Kafka broker, and delete the topics that the test has created.

    `kafka.bootstrap` is its address, and `kafka.schema_registry` the URL of an empty registry.
    """
    faults, item, is_marked = _faults(request.config), request.node, _is_marked(request.node)
    with _refusals():
        options = _of_test(item)
        is_own = not is_marked and options != _of_session(request.config)
        own = faults.cluster(0, options) if is_own else None
    broker: Kafka = own or (
        request.getfixturevalue("_kafka_faults") if is_marked else _named_broker(request)
    )
    if broker._settings.get("delete.topic.enable", "").strip().lower() == "false":
        pytest.fail(UNDELETABLE, pytrace=False)
    before = broker._admin.snapshot()
    faults.is_after_transactions = broker in faults.with_transactions

    def clean_up() -> None:
        if broker._process is not None and (is_marked or faults.shared_size):
            broker.heal()
        broker._end_rebalances()
        if broker.topics() - before.topics and broker._admin.has_transactions:
            faults.with_transactions.add(broker)
        faults.still_read |= broker._admin.restore(before, has_failed=faults.has_failed)
        broker._wait_for_metadata()  # or the next test might still see, and so keep, the topics

    # Brokers validate records only against `_schemas`, where the session has the file's schemas.
    shares_schemas = _setting(request.config, "kafka_apply") and "_schemas" in before.topics
    try:
        with nullcontext() if shares_schemas else broker.own_schema_registry():
            _apply(request.config, broker)
            yield broker
    finally:
        try:
            clean_up()
        except (Exception, pytest.fail.Exception):  # The test's time may have run out just now.
            clean_up()
            raise


def _named_broker(request: pytest.FixtureRequest) -> Kafka:
    """Return the test's `kafka_broker`, or ours if the project uses the name for something else."""
    found: Any = None
    if _part("overrides").may_feed_kafka(request.node):
        try:
            found = request.getfixturevalue("kafka_broker")
        except (Exception, pytest.skip.Exception) as error:
            modules = [
                frame.f_globals.get("__name__", "") for frame, _ in walk_tb(error.__traceback__)
            ]
            if any(each.endswith(TESTBROKER) for each in modules):  # It was to yield our broker.
                raise
    # Not `isinstance`: the module may be loaded under two names, and mocks pass that check.
    is_ours = any(each.__module__.endswith(TESTBROKER) for each in type(found).__mro__)
    broker: Kafka = found if is_ours else _faults(request.config).session_broker(request.config)
    return broker


def _faults(config: pytest.Config) -> Faults:
    if not config.pluginmanager.has_plugin(Faults.NAME):  # Only the fixtures were imported.
        config.pluginmanager.register(Faults(), Faults.NAME)
    return cast("Faults", config.pluginmanager.get_plugin(Faults.NAME))


def _setting(config: pytest.Config, name: str) -> Any:
    """Return one of our settings of pytest, or None if only the fixtures were imported."""
    return config.getini(name) if config in _configs else None


def _is_marked(item: pytest.Item) -> bool:
    return any(map(item.get_closest_marker, ("bad_day", "nemesis")))


def _uses(item: pytest.Item, fixture: str) -> bool:
    """Return whether the test uses our fixture, and not only the project's of the same name."""
    is_named = fixture in getattr(item, "fixturenames", ())
    return is_named and _part("overrides").uses_ours(item, fixture)


def _marks_with_options(item: pytest.Item) -> list[pytest.Mark]:
    marks = item.iter_markers()
    return [each for each in marks if each.name in ARGUMENTS and each.kwargs.keys() & KEYWORDS]


def _shares(item: pytest.Item) -> str:
    """Return what ties the test to the session's cluster, or "" if nothing does."""
    if _uses(item, "kafka_broker"):
        return "`kafka_broker`"
    if _faults(item.config).port and not (_marks_with_options(item) and _uses(item, "kafka")):
        return "the cluster at `kafka_port`"
    return ""


def _arguments(item: pytest.Item) -> dict[str, Any]:
    """Return the arguments of a test's marks by name. Raises ValueError if one is invalid."""
    found: dict[str, Any] = {}
    for name, known in ARGUMENTS.items():
        if mark := item.get_closest_marker(name):
            by_name = (*known[len(mark.args) :], *KEYWORDS)
            if len(mark.args) > len(known) or mark.kwargs.keys() - by_name:
                names = ", ".join([*known, *(f"{each}=" for each in KEYWORDS)])
                raise ValueError(f"the mark `{name}` takes only {names}, each once")
            found |= dict(zip(known, mark.args, strict=False), **mark.kwargs)
    size = found.get("brokers", BROKERS)
    if type(size) is not int or size < 1:
        raise ValueError(f"brokers={size!r} is not a number of brokers")
    if isinstance(found.get("faults"), str):
        found["faults"] = found["faults"].split(",")
    return found


def _of_session(config: pytest.Config) -> Options:
    settings = {}
    for line in _setting(config, "kafka_settings") or ():
        name, equals, value = line.partition("=")
        if not equals:
            raise ValueError(f"kafka_settings: {line!r} is not NAME=VALUE")
        settings[name.strip()] = value.strip()
    return Options(frozenset(settings.items()), bool(_setting(config, "kafka_secure")))


def _of_test(item: pytest.Item) -> Options:
    """Return the session's options, changed by the marks of the test's module, its class and
    itself, in this order. Raises ValueError."""
    _arguments(item)
    session = _of_session(item.config)
    settings, secure = dict(session.settings), session.secure
    for mark in reversed(_marks_with_options(item)):
        if shared := _shares(item):
            raise ValueError(OF_THE_SESSION.format(shared))
        settings |= _testbroker()._as_text(mark.kwargs.get("settings"))
        secure = mark.kwargs.get("secure", secure)
    if not isinstance(secure, bool):
        raise ValueError(f"secure={secure!r} is neither True nor False")
    return Options(frozenset(settings.items()), secure)


class Faults:
    """The pytest hooks that keep the session's clusters, and inject faults into marked tests.
    They are registered once, even if a project also imports this module by its public name."""

    NAME = "quorate-faults"

    def __init__(self) -> None:
        self.port = 0
        """The fixed port of the session's cluster, or 0."""
        self._session: Kafka | None = None
        self._members: Collection[Any] | None = None
        """The members of the session's groups before the current test, if it lacks `kafka`."""
        self.is_in_test = False
        """Whether a test function runs. A report is then that of a subtest."""
        self.is_shared = False
        """Whether some collected test uses the fixture `kafka_broker` directly, or the port."""
        self.shared_size = 0
        """If tests that are marked for fault injection use the fixture `kafka_broker`, this is the
        number of brokers in that fixture's cluster. Otherwise it is 0."""
        self.brokers: dict[pytest.Item, Kafka] = {}
        self._seeds: dict[pytest.Item, int] = {}
        self.has_failed = False
        """Whether the current test has failed."""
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
        self._clusters: dict[tuple[int, Options], tuple[Kafka, ExitStack]] = {}
        """The running clusters by size and options, the most recently used last."""
        self._refused: dict[tuple[int, Options], str] = {}

    def session_broker(self, config: pytest.Config) -> Kafka:
        """Return the session's cluster, and start it if it is not running."""
        if self._session is None:
            with _refusals():
                broker = self.cluster(self.shared_size, _of_session(config))
            if self.is_shared:  # Otherwise `kafka` makes the topics anew for each test.
                _apply(config, broker)
            self._session = broker
        return self._session

    def cluster(self, size: int, options: Options) -> Kafka:
        """Return the cluster of `size` brokers with faults, or for 0 the plain broker, and start it
        if it is not running. Raises ValueError if its settings are refused."""
        key = size, options
        if key in self._refused:
            raise ValueError(self._refused[key])
        if key not in self._clusters:
            session = _of_session(_configs[-1]) if _configs else Options()
            port = self.port if key == (self.shared_size, session) else 0
            self._make_room(options, session)
            module, stack = _testbroker(), ExitStack()
            start = partial(module.bad_day, size) if size else module.kafka_broker
            try:
                started = start(settings=dict(options.settings), secure=options.secure, port=port)
                self._clusters[key] = stack.enter_context(started), stack
            except ValueError as error:
                self._refused[key] = str(error)
                raise
        self._clusters[key] = self._clusters.pop(key)
        return self._clusters[key][0]

    def _make_room(self, options: Options, session: Options) -> None:
        """Stop the least recently used further cluster, if one with `options` would be too many."""
        further = [key for key in self._clusters if key[1] != session]
        if options != session and len(further) >= FURTHER_MAX:
            self._clusters.pop(further[0])[1].close()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self, session: pytest.Session) -> None:
        """Check the fixed port before the collection, since a module may connect when imported."""
        config = session.config
        if PORT_HELP not in config._parser._inidict["kafka_port"]:
            return  # The project has its own setting of this name.
        try:
            self.port = int(config.getini("kafka_port"))
            if self.port and not config.option.collectonly:
                _part("ports").check(self.port)
        except (TypeError, ValueError, pytest.UsageError) as error:
            raise pytest.UsageError(f"kafka_port: {error}") from None

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self, specs: Collection[object]) -> None:
        if self.port and len(specs) > 1:
            raise pytest.UsageError(ONE_WORKER.format(len(specs), self.port))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> None:
        """Start the cluster at the fixed port, outside of any test's time limit."""
        if self.port and session.items and not session.config.option.collectonly:
            try:
                self.session_broker(session.config)
            except (RuntimeError, pytest.fail.Exception) as error:
                # A worker of xdist cannot end the session. There, each test's setup fails.
                if not hasattr(session.config, "workerinput"):
                    raise pytest.UsageError(f"kafka_port: {error}") from None

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        with ExitStack() as stopping:
            while self._clusters:
                stopping.push(self._clusters.popitem()[1][1])

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, Any, None]:
        """Let the next test start `kafka_broker` again if this one has run out of time meanwhile.
        pytest would keep the failure for the whole session."""
        if fixturedef.scope != "function":
            self._keep_new_topics()
        else:
            self._clean_groups_before(request.node)
        outcome = yield
        if fixturedef.argname == "kafka_broker" and _part("overrides").is_ours(fixturedef):
            if outcome.excinfo:
                fixturedef.finish(request)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self.has_failed, self._members = False, None
        if self.port:
            self.session_broker(item.config)
        if _shares(item):
            if _uses(item, "kafka_broker") or not _uses(item, "kafka"):
                self._keep_new_topics()
            with _refusals():
                _of_test(item)

    def _clean_groups_before(self, item: pytest.Item) -> None:
        """Do for the groups what `kafka` does, if a test uses the session's cluster without it.
        This is called once the fixtures that outlive the test are set up."""
        if self._session and self._members is None and _shares(item) and not _uses(item, "kafka"):
            self._members = self._session._admin.clean_groups()

    def _keep_new_topics(self) -> None:
        """Let topics that are created outside of tests remain, even with an earlier test's name."""
        for cluster, _ in self._clusters.values():
            cluster._admin.deleted.clear()

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self) -> None:
        """End the rebalances of a test without `kafka`, and remove its members if it has failed."""
        for cluster, _ in self._clusters.values():
            cluster._end_rebalances()
        if self._session and self._members is not None and self.has_failed:
            self._session._admin.clean_groups(only=self._members)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        for group, topic in getattr(report, "kafka_still_read", ()):
            self._deleted_after.setdefault((group, topic), []).append(report.nodeid)
        if getattr(report, "kafka_after_transactions", False) and not report.skipped:
            self._not_passed.append(report.nodeid)
        is_subtest = hasattr(report, "context")
        has_passed = report.when == "call" and not (report.failed or is_subtest)
        if has_passed and report.nodeid in self._not_passed:
            self._not_passed.remove(report.nodeid)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        """Name the topics that were deleted under live groups. A Python warning would fail the
        projects that forbid warnings."""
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
            raise ValueError(OTHER_SIZE.format(size, _shares(item), shared))
        return size

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Inject faults only during the test itself, not during the setup of its fixtures."""
        self._clean_groups_before(item)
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
        if call.when == "call" and item in self.brokers and not self.is_in_test:
            try:
                self._finish(item, story, has_passed=not (call.excinfo or self.has_failed))
            except (Exception, pytest.fail.Exception):
                call.excinfo = call.excinfo or pytest.ExceptionInfo.from_current()
        outcome = yield
        report = outcome.get_result()
        self.has_failed |= report.failed if self.is_in_test else call.excinfo is not None
        if self.is_in_test and report.failed and item in self.brokers:
            story = self._story(item)
        if self.still_read:  # The report carries it from a worker of xdist to the summary.
            report.kafka_still_read, self.still_read = sorted(self.still_read), set()
        if self.is_after_transactions:
            report.kafka_after_transactions, self.is_after_transactions = True, False
        if story and report.failed:
            report.sections.append(("Faults of the Kafka brokers", "\n".join(story)))

    def _story(self, item: pytest.Item) -> list[str]:
        from shlex import quote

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
