"""What `make interop` complains of."""

from __future__ import annotations

from tests.interop.__main__ import show_selection, verdict
from tests.interop.results import FAILED, PASSED, Result


def test_a_call_that_used_to_pass_and_fails_is_named() -> None:
    (complaint,) = verdict(["list topics"], ["list topics", "cluster id"])
    assert complaint == "does not pass any more: cluster id"


def test_a_call_that_passes_now_is_to_be_added() -> None:
    (complaint,) = verdict(["list topics"], [])
    assert "passes now" in complaint and "list topics" in complaint


def test_a_failed_row_of_a_selection_is_in_the_exit_code() -> None:
    good, bad = ("list topics", [Result(PASSED, "")]), ("cluster id", [Result(FAILED, "")])
    assert show_selection([good], verbose=False) == 0
    assert show_selection([bad, good], verbose=False) == 1
