"""Which of `make test`, `make guards` and `make soak` runs a test.

The markers `guard` and `soak` stand at the tests. The others are divided here. `mark_slow` marks
the live ones and those of `slow.txt` as `slow`, which leaves them to `make guards`.
"""

from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SLOW_LIST = Path(__file__).with_name("slow.txt")
SOAK_ONLY_LIST = Path(__file__).with_name("soak_only.txt")
ALWAYS_IN_TEST = {
    # Static checks.
    "tests/test_levels.py",
    "tests/test_named_code.py",
    "tests/test_tidy.py",
    # Simulations of Raft, and of whole brokers.
    "tests/raftlog/sim/test_simulation.py::test_a_few_seeds_hold_every_invariant",
    "tests/jepsen/simulated/test_scenarios.py::test_one_seed_of_the_plainest",
    # One live test each of the quorum, the suite, the store and the fixture.
    "tests/live/test_failures.py::test_the_second_run_finds_the_data_of_the_first",
    "tests/live/test_jepsen.py::test_brokers_that_die_stand_still_and_restart_cost_no_record",
    "tests/metadata/store/host/test_members.py::test_three_found_a_store_in_any_order",
    "tests/live/test_fixture_session.py::test_a_small_session",
}
"""These are never marked `slow`, however long they take."""
COLLECTED = pytest.StashKey[list[pytest.Item]]()
"""The tests of all levels, in a process that has collected them all."""


def listed(path: Path) -> list[str]:
    """The lines of a list, without its comments."""
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def module_of(test: str) -> str:
    return test.partition("::")[0]


def names_of(test: str) -> set[str]:
    """What a list may call the test with this id: by its function, its module, or a folder."""
    parts = module_of(test).split("/")
    paths = {"/".join(parts[: count + 1]) for count in range(len(parts))}
    return paths | {test.partition("[")[0]}


def level_of(item: pytest.Item) -> str:
    """The target of make that runs the test. A guard may stand in a module of soak tests."""
    if item.get_closest_marker("guard"):
        return "guards"
    if item.get_closest_marker("soak"):
        return "soak"
    return "guards" if item.get_closest_marker("slow") else "test"


def mark_slow(items: list[pytest.Item]) -> None:
    slow = set(listed(SLOW_LIST))
    for item in items:
        names = names_of(item.nodeid)
        if names & ALWAYS_IN_TEST:
            continue
        if names & slow or item.get_closest_marker("live"):
            item.add_marker(pytest.mark.slow)


@cache
def module_filter(markers: str) -> Callable[[Path], bool] | None:
    """Tell without importing it whether a module may have tests that `-m markers` selects.

    The result is None if any module may.
    """
    if " or " in markers or "(" in markers:
        return None
    required = set(markers.split(" and "))
    if {"live", "not slow"} <= required:
        kept = {ROOT / module_of(name) for name in ALWAYS_IN_TEST}
        return lambda path: path in kept
    if {"not live", "slow"} <= required:
        slow = {ROOT / module_of(name) for name in listed(SLOW_LIST)}
        return lambda path: bool(slow & {path, *path.parents}) or "mark.slow" in path.read_text()
    if named := required & {"live", "sim"}:
        return lambda path: all(f"mark.{name}" in path.read_text() for name in named)
    return None
