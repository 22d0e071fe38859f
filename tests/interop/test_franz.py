"""How results of Go's tests are read."""

import json

from tests.interop.franz import parse
from tests.interop.results import FAILED, PASSED, SKIPPED, Result


def events(*pairs: tuple[str, str]) -> list[str]:
    """Events as test2json prints them: (action, test), output when the action is none."""
    return [
        json.dumps(
            {"Action": action, "Test": test}
            if action in ("run", "pass", "fail", "skip")
            else {"Action": "output", "Test": test, "Output": action}
        )
        for action, test in pairs
    ]


def test_subtests_have_results_of_their_own() -> None:
    found = parse(["TestA"], events(("run", "TestA"), ("pass", "TestA/b"), ("fail", "TestA")))
    assert {name: result.state for name, result in found.items()} == {
        "TestA": FAILED,
        "TestA/b": PASSED,
    }


def test_a_test_that_did_not_end_or_begin_has_failed() -> None:
    found = parse(["TestA", "TestB"], events(("run", "TestA"), ("so far\n", "TestA")))
    assert found == {"TestA": Result(FAILED, "so far\n"), "TestB": Result(FAILED, "")}


def test_a_time_out_is_shown_without_its_stacks() -> None:
    printed = ("panic: test timed out\n", "\n", "goroutine 7 [running]:\n", "main.main()\n")
    found = parse(["TestA"], events(*[(line, "TestA") for line in printed], ("fail", "TestA")))
    assert found == {"TestA": Result(FAILED, "panic: test timed out\n")}


def test_a_test_that_skipped_itself_says_why() -> None:
    printed = ("=== RUN   TestA\n", "    a_test.go:7: no share groups\n", "    a_test.go:9: 3 us\n")
    found = parse(["TestA"], events(*[(line, "TestA") for line in printed], ("skip", "TestA")))
    assert found == {"TestA": Result(SKIPPED, "no share groups")}
