"""No test module is left out of CI unnoticed, and the lists of the levels name what exists."""

import runpy

import pytest
from _pytest.mark.expression import Expression

from tests import durations, levels


@pytest.fixture
def collected(pytestconfig):
    if levels.COLLECTED not in pytestconfig.stash:
        pytest.skip("needs all tests to be collected: pytest -k test_levels")
    return pytestconfig.stash[levels.COLLECTED]


def test_each_module_has_a_case_in_ci_or_a_reason(collected):
    modules = {levels.module_of(each.nodeid) for each in collected}
    in_ci = {levels.module_of(each.nodeid) for each in collected if levels.level_of(each) != "soak"}
    excused = {line.split(": ")[0] for line in levels.listed(levels.SOAK_ONLY_LIST)}
    assert modules - in_ci - excused == set(), "mark one case `guard`, or see soak_only.txt"
    assert excused & in_ci == set(), "remove these from soak_only.txt"


def test_no_case_that_is_meant_for_the_soak_is_a_guard(collected):
    cases = [each for each in collected if hasattr(each, "callspec")]
    meant = [each for each in cases if any(mark.name == "soak" for mark in each.callspec.marks)]
    assert meant
    in_ci = [each.nodeid for each in meant if levels.level_of(each) != "soak"]
    assert in_ci == [], "the test or its module is marked `guard`: mark its cases instead"


def test_each_step_imports_the_modules_of_all_its_tests(collected):
    script = runpy.run_path(str(levels.ROOT / ".ci/checks.py"))
    commands = [each for level in script["LEVELS"] for each in script["steps_of"](level).values()]
    kinds = {(x.path, frozenset(mark.name for mark in x.iter_markers())) for x in collected}
    for markers in {each[-1] for each in commands if "pytest" in each and each[-2] == "-m"}:
        selects = Expression.compile(markers).evaluate
        modules = {path for path, names in kinds if selects(names.__contains__)}
        assert modules, markers
        assert set(filter(levels.module_filter(markers), modules)) == modules, markers


def test_what_is_always_in_make_test_has_a_case_there(collected):
    names = [levels.names_of(each.nodeid) for each in collected if levels.level_of(each) == "test"]
    assert levels.ALWAYS_IN_TEST.difference(*names) == set()


def test_the_lists_name_what_exists(pytestconfig):
    reasons = dict(line.split(": ", 1) for line in levels.listed(levels.SOAK_ONLY_LIST))
    paths = [*map(levels.module_of, levels.listed(levels.SLOW_LIST)), *reasons]
    assert [path for path in paths if not (pytestconfig.rootpath / path).exists()] == []


def test_a_list_names_a_test_by_its_function_its_module_or_a_folder():
    assert levels.names_of("a/b/c.py::test[x/y::z]") == {"a", "a/b", "a/b/c.py", "a/b/c.py::test"}


def test_modules_with_slow_cases_are_moved_before_those_with_many():
    modules = {"many": [0.01] * 3000, "slow": [5] * 4, "slowest": [50], "tiny": [0.02]}
    assert durations.slow_modules(modules, 0.6) == ["slowest"]
    assert durations.slow_modules(modules, 0.4) == ["slow", "slowest"]
    assert durations.slow_modules(modules, 0.0) == ["many", "slow", "slowest"]
