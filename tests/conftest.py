"""Settings shared by all tests."""

import fcntl
import gc
import json
import os
import pkgutil
import signal
import sys
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest
import pytest_timeout
from hypothesis import HealthCheck, settings

from tests.kits import isolation  # It comes first, to see the imports of the others.

# isort: split
from cli.terminal.output import note
from partitions.clients.tools import notices
from partitions.clients.tools.destination import has_profile
from raftlog.boundary import watching
from tests import levels, results, skips
from tests.kits import own_process

# pytest shows the values of a failed assertion only in modules that it has rewritten.
for package in ("tests", "tests.kits"):
    for helper in pkgutil.iter_modules(sys.modules[package].__path__, f"{package}."):
        if helper.name not in sys.modules:
            pytest.register_assert_rewrite(helper.name)

# Started in the background, or under nohup: processes that tests start would inherit what is
# ignored, and go on when a test ends them.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda number, frame: None)

# Commands must not go to the cluster of the developer's profile. The variable is set only if need
# be: brokers of earlier releases refuse it.
if has_profile():
    os.environ["QUORATE_PROFILE"] = "none"

SHARED = os.environ.pop("SHARED_TESTS", "")
"""A directory, for processes that share the tests of a step. Not for those that tests start."""
RESULTS = os.environ.pop("TEST_RESULTS", "")
"""The file in which these processes record their tests."""

# Deadlines measure the machine, not the code; a slow build server is not a failing property.
# `make test` always tries the same examples, and pytest by itself new ones.
settings.register_profile(
    "quorate",
    deadline=None,
    derandomize=bool(SHARED),
    max_examples=100,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("quorate")


@pytest.fixture(autouse=True)
def no_contained_exception() -> Iterator[None]:
    """No bug hides behind a boundary. A test that provokes one uses `watching(expected=...)`."""
    with watching() as contained:
        yield
    for place, error in contained:
        raise AssertionError(f"an exception was contained at {place!r}") from error


@pytest.fixture(autouse=True)
def notices_on_stderr() -> None:
    """Operations report as they do in a command, whatever an earlier test has chosen."""
    notices.send_to(note)


@pytest.fixture(autouse=True, scope="module")
def no_process_left() -> Iterator[None]:
    yield
    own_process.end()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    """Fail a test that has tried to reach a foreign server, also from one of its fixtures."""
    yield
    if attempts := isolation.refused():
        pytest.fail("\n".join(["a test may only reach servers that it has started:", *attempts]))


def pytest_timeout_set_timer(item: pytest.Item, settings: pytest_timeout.Settings) -> bool:
    """At a test's time limit, end the run as Ctrl-C does. The timer runs until the next test.

    The plugin's own exception would break trio for all later tests, and Hypothesis would catch it
    and try again. Nor does the plugin limit the teardown of a failed test.
    """

    def interrupt(number: int, frame: object) -> None:
        if not pytest_timeout.is_debugging():
            item.session.shouldfail = f"{item.nodeid} has not ended within {settings.timeout:g} s"
            item.config.option.fulltrace = True
            signal.raise_signal(signal.SIGINT)

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, settings.timeout, settings.timeout)
    return True


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only", default="", help="only tests that have this text in their ids")


def pytest_configure(config: pytest.Config) -> None:
    """The default `-m` of pyproject.toml does not hide a test that is asked for by name."""
    config.pluginmanager.register(skips)
    if RESULTS:
        config.pluginmanager.register(results.Recorder(Path(RESULTS)))
    is_default = config.option.markexpr in config.getini("addopts")
    if is_default and all("::" in each for each in config.getoption("file_or_dir") or [""]):
        config.option.markexpr = ""


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out modules that `-m` cannot select from: to import all of them takes ten seconds."""
    is_wanted = levels.module_filter(config.option.markexpr)
    if is_wanted and collection_path.match("test_*.py"):
        return not is_wanted(collection_path) or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the slow tests, before `-m` selects. A process that has all tests also counts them."""
    levels.mark_slow(items)
    is_whole = config.args_source is pytest.Config.ArgsSource.TESTPATHS
    if is_whole and levels.module_filter(config.option.markexpr) is None:
        config.stash[levels.COLLECTED] = list(items)
        if SHARED:
            Path(SHARED, "levels.json").write_text(json.dumps(Counter(map(levels.level_of, items))))
    if word := config.getoption("only"):
        config.hook.pytest_deselected(items=[each for each in items if word not in each.nodeid])
        items[:] = [each for each in items if word in each.nodeid]


LONG = (
    *("test_jepsen.py", "test_former_directories.py", "test_mutants.py", "test_bounds.py"),
    *("test_operate.py", "test_interruptions.py", "test_swarm.py"),
)
"""Modules that begin first: at the end, the other processes would wait for one of them."""


@cache
def is_ours(step: str, path: Path) -> bool:
    """Who is the first to make a module's mark in `SHARED` does its tests."""
    try:
        Path(SHARED, "-".join([step, *path.parts[1:]])).touch(exist_ok=False)
    except FileExistsError:
        return False
    return True


def not_taken(session: pytest.Session) -> Iterator[pytest.Item]:
    """The tests of the modules that no other process has begun."""
    # One process does all modules that use the common cluster, so that there is only one.
    common = [item.path for item in session.items if "common_cluster" in item.fixturenames]
    marked = dict.fromkeys(common, Path("/common"))
    session.items.sort(key=lambda item: (item.path not in marked, item.path.name not in LONG))
    for item in session.items:
        if is_ours(session.config.option.markexpr, marked.get(item.path, item.path)):
            yield item


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """pytest's own loop, without the tests that have passed, are taken, or have no time."""
    options = session.config.option
    if not SHARED or session.testsfailed or options.collectonly:
        return None
    budget = session.config.pluginmanager.get_plugin("tests.time_budget")
    ours = budget.select(session, Path(SHARED, "failed")) if budget else not_taken(session)
    if RESULTS and Path(RESULTS).exists():
        passed = results.passed(results.read([Path(RESULTS)]))
        ours = (item for item in ours if item.nodeid not in passed)
    item = next(ours, None)
    while item is not None:
        following = next(ours, None)
        session.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        if session.shouldfail or session.shouldstop:
            raise session.Interrupted(session.shouldfail or session.shouldstop)
        item = following
    return True


@contextmanager
def one_at_a_time(step: str) -> Iterator[None]:
    """A lock for the processes of one run. The first to collect a module compiles it, and stores
    the result. Side by side, they would all compile the same modules. Once one process of a step
    has done that, its others need not wait for each other."""
    if not SHARED:
        yield
        return
    with Path(SHARED, "collecting").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not is_ours(step, Path("/collecting")):
            fcntl.flock(lock, fcntl.LOCK_UN)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Thousands of tests and their modules stay: the collector of cycles need not look at them."""
    gc.disable()
    try:
        with one_at_a_time(session.config.option.markexpr):
            return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(20_000)  # Simulations make millions of objects that live shortly.
        gc.enable()
