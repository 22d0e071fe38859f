"""Starts, shares and stops the clusters of a pytest session, and decides which one a test gets."""

import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from .marks import BROKERS, arguments_of, is_marked, marks_with_options
from .overrides import TESTBROKER, is_ours, read_setting, setting_help, uses_ours

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

OTHER_SIZE = (
    "the test asks for brokers={}, but uses {}, which has {} for the whole session: "
    "give all marked tests that use it the same number, also in `kafka_cluster_size` if you set it"
)
SIZE_HELP = "The number of Kafka brokers of the session, and of marks that name no number."
SIZE_OF_ANOTHER = (
    "{test}{more} ran with brokers={size} instead of {usual}, because {other} asks for that, and "
    "shares {shared}. Select these tests in separate runs to give each its own size."
)
OF_THE_SESSION = (
    "the test's mark has `settings` or `secure`, but it uses {}, which runs for the "
    "whole session: use only `kafka`, or put `kafka_settings` or `kafka_secure` into pytest's "
    "settings"
)
BROKERS_MAX = 9
FURTHER_MAX = 2
"""At most this many clusters with other settings than the session's are kept running."""


class ClusterOptions(NamedTuple):
    """How brokers are set up. Tests with equal options share them."""

    settings: frozenset[tuple[str, str]] = frozenset()
    secure: bool = False


def testbroker() -> ModuleType:
    """Import and return the module `testbroker`. If the project under test has already imported it
    as `partitions.testbroker`, reuse that module instead of loading a second copy."""
    imported = sys.modules.get(TESTBROKER)
    if imported and Path(imported.__file__ or "").parent == Path(__file__).parents[1]:
        return imported
    return import_module("..testbroker", __package__)


@contextmanager
def refusals() -> Iterator[None]:
    """Fail the test with only the message of a ValueError, which says what to change."""
    try:
        yield
    except ValueError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None


class SessionClusters:
    def __init__(
        self, config: pytest.Config, note: Callable[[str], None], *, has_settings: bool
    ) -> None:
        self.note = note
        """Adds a sentence to pytest's summary."""
        self._config = config
        self._has_settings = has_settings
        self.port = 0
        """The fixed port of the session's cluster, or 0."""
        self.session: Kafka | None = None
        self.is_shared = False
        """Whether some collected test uses the fixture `kafka_broker` directly, or the port."""
        self.shared_size = 0
        """The size of the session's cluster, or 0 for one broker without faults. With a
        fixed port, it starts as a prediction, which stays unless a selected test needs another."""
        self._clusters: dict[tuple[int, ClusterOptions], tuple[Kafka, ExitStack]] = {}
        """The running clusters by size and options, the most recently used last."""
        self._refused: dict[tuple[int, ClusterOptions], str] = {}

    def setting(self, name: str) -> Any:
        """Return one of our settings of pytest, or None if only the fixtures were imported."""
        return read_setting(self._config, name) if self._has_settings else None

    def configured_size(self) -> int:
        """Return `kafka_cluster_size`, or 0 if it is not set. Raises UsageError."""
        if setting_help(self._config, "kafka_cluster_size") != SIZE_HELP:
            return 0
        try:
            size = int(self.setting("kafka_cluster_size"))
        except (TypeError, ValueError, pytest.UsageError) as error:
            raise pytest.UsageError(f"kafka_cluster_size: {error}") from None
        if not 0 <= size <= BROKERS_MAX:
            raise pytest.UsageError(f"kafka_cluster_size: {size} is not from 1 to {BROKERS_MAX}")
        return size

    def pytest_sessionstart(self) -> None:
        self.shared_size = self.configured_size() or self.shared_size

    # --- which cluster a test gets

    def shares(self, item: pytest.Item) -> str:
        """Return what ties the test to the session's cluster, or "" if nothing does."""
        if uses_ours(item, "kafka_broker"):
            return "`kafka_broker`"
        if self.port and not (marks_with_options(item) and uses_ours(item, "kafka")):
            return "the cluster at `kafka_port`"
        return ""

    def session_options(self) -> ClusterOptions:
        settings = {}
        for line in self.setting("kafka_settings") or ():
            name, equals, value = line.partition("=")
            if not equals:
                raise ValueError(f"kafka_settings: {line!r} is not NAME=VALUE")
            settings[name.strip()] = value.strip()
        return ClusterOptions(frozenset(settings.items()), bool(self.setting("kafka_secure")))

    def options_for(self, item: pytest.Item) -> ClusterOptions:
        """Return the session's options, changed by the marks of the test's module, its class and
        itself, in this order. Raises ValueError."""
        arguments_of(item)
        session = self.session_options()
        settings, secure = dict(session.settings), session.secure
        for mark in reversed(marks_with_options(item)):
            if shared := self.shares(item):
                raise ValueError(OF_THE_SESSION.format(shared))
            settings |= testbroker()._as_text(mark.kwargs.get("settings"))
            secure = mark.kwargs.get("secure", secure)
        if not isinstance(secure, bool):
            raise ValueError(f"secure={secure!r} is neither True nor False")
        return ClusterOptions(frozenset(settings.items()), secure)

    def size_for(self, item: pytest.Item) -> int:
        """Return how many brokers a test that is marked for fault injection gets. Raises ValueError
        if its mark is invalid, or if the test uses the fixture `kafka_broker` and asks for another
        number than that fixture's cluster has."""
        shared = self.shared_size if self.shares(item) else 0
        size: int = arguments_of(item).get("brokers", shared or self.configured_size() or BROKERS)
        if shared and size != shared:
            raise ValueError(OTHER_SIZE.format(size, self.shares(item), shared))
        return size

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Decide whether the fixture `kafka_broker` is a single broker or a cluster with fault
        injection. It is a cluster if any selected test uses it and is marked `bad_day` or
        `nemesis`."""
        self.is_shared = any(map(self.shares, session.items))
        sharing: list[Any] = [
            item for item in session.items if self.shares(item) and is_marked(item)
        ]
        sizes: dict[pytest.Item, int | None] = {}
        for item in sharing:
            if "_kafka_faults" not in item.fixturenames:
                item.fixturenames.append("_kafka_faults")
            with suppress(ValueError):  # a wrong mark fails its own test
                sizes[item] = arguments_of(item).get("brokers")
        if sharing and not self.configured_size():
            self.shared_size = max(filter(None, sizes.values()), default=BROKERS)
            self._note_unusual_size(sizes)

    def _note_unusual_size(self, sizes: dict[pytest.Item, int | None]) -> None:
        """Say so if tests whose marks name no size get the size of another test."""
        plain = [item for item, size in sizes.items() if size is None]
        if plain and self.shared_size != BROKERS:
            other = next(item for item, size in sizes.items() if size == self.shared_size)
            more = f" and {len(plain) - 1} more" if len(plain) > 1 else ""
            self.note(
                SIZE_OF_ANOTHER.format(
                    test=plain[0].nodeid,
                    more=more,
                    size=self.shared_size,
                    usual=BROKERS,
                    other=other.nodeid,
                    shared=self.shares(other),
                )
            )

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        if self.shares(item):
            with refusals():
                self.options_for(item)

    # --- starting and stopping

    def running(self) -> list[Kafka]:
        return [cluster for cluster, _ in self._clusters.values()]

    def session_broker(self) -> Kafka:
        """Return the session's cluster, and start it if it is not running."""
        if self.session is None:
            with refusals():
                broker = self.cluster(self.shared_size, self.session_options(), self.port)
            if self.is_shared or self.port:  # Otherwise `kafka` applies the file for each test.
                self.apply(broker)
            self.session = broker
        return self.session

    def cluster(self, size: int, options: ClusterOptions, port: int = 0) -> Kafka:
        """Return the cluster of `size` brokers with faults, or for 0 the plain broker, and start it
        if it is not running. Raises ValueError if its settings are refused."""
        key = size, options
        if key in self._refused:
            raise ValueError(self._refused[key])
        if key not in self._clusters:
            self._make_room(options, self.session_options())
            module, stack = testbroker(), ExitStack()
            start = partial(module.bad_day, size) if size else module.kafka_broker
            try:
                started = start(settings=dict(options.settings), secure=options.secure, port=port)
                self._clusters[key] = stack.enter_context(started), stack
            except ValueError as error:
                self._refused[key] = str(error)
                raise
        self._clusters[key] = self._clusters.pop(key)
        return self._clusters[key][0]

    def _make_room(self, options: ClusterOptions, session: ClusterOptions) -> None:
        """Stop the least recently used further cluster, if one with `options` would be too many."""
        further = [key for key in self._clusters if key[1] != session]
        if options != session and len(further) >= FURTHER_MAX:
            self._clusters.pop(further[0])[1].close()

    def apply(self, broker: Kafka) -> None:
        if file := self.setting("kafka_apply"):
            try:
                broker.apply(self._config.rootpath / file)
            except RuntimeError as error:
                raise pytest.fail.Exception(str(error), pytrace=False) from None

    def suits_the_tests(self) -> bool:
        key = self.shared_size, self.session_options()
        return self.session is not None and key in self._clusters

    def stop(self) -> None:
        self.session = None
        self._refused.clear()
        with ExitStack() as stopping:
            while self._clusters:
                stopping.push(self._clusters.popitem()[1][1])

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, Any]:
        """Let the next test start `kafka_broker` again if this one has run out of time meanwhile.
        pytest would keep the failure for the whole session."""
        outcome = yield
        if is_ours(fixturedef) and outcome.excinfo:
            fixturedef.finish(request)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        self.stop()
