"""What `make interop` complains of."""

from argparse import Namespace
from contextlib import nullcontext
from unittest.mock import Mock

from tests.interop import __main__ as interop
from tests.interop import tiered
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
    assert show_selection([], verbose=False) == 1


def test_azure_is_tried_although_the_s3_server_does_not_start(monkeypatch) -> None:
    monkeypatch.setattr(tiered, "seaweed", Mock(side_effect=OSError("no server")))
    monkeypatch.setattr(tiered.azurite, "serving", lambda *_: nullcontext(""))
    monkeypatch.setattr(tiered, "_steps_in_azure", lambda *_: [("Azure", "done", "done")])
    assert [results[0].state for _, results in tiered.run()] == [FAILED, PASSED]


def test_an_exception_in_a_call_fails_only_its_cell(monkeypatch, tmp_path) -> None:
    def carry_out(call, cluster, directory):
        if (call, cluster) == (interop.CALLS[0], "ours"):
            raise KeyError("unforeseen")
        return Result(PASSED, "")

    monkeypatch.setattr(interop, "carry_out", carry_out)
    rows = interop.call_tools("", ["ours", "theirs"], tmp_path)
    first, *others = [each for _, results in rows for each in results]
    assert first.state == FAILED and "KeyError: 'unforeseen'" in first.output
    assert others == [Result(PASSED, "")] * (2 * len(interop.CALLS) - 1)


def test_an_exception_in_a_part_leaves_the_later_parts_running(monkeypatch, capsys) -> None:
    def broken(*_):
        yield "earlier", [Result(PASSED, "")]
        raise SystemExit("no cluster")

    monkeypatch.setattr(interop, "is_installed", lambda *_: False)
    monkeypatch.setattr(interop, "call_and_test", broken)
    monkeypatch.setattr(interop.reader, "run", lambda _: [])
    monkeypatch.setattr(interop.pythons, "run", lambda _: [("later", [Result(PASSED, "")])])
    assert interop.compare(Namespace(only="", verbose=False), []) == 1
    out, err = capsys.readouterr()
    assert "earlier passed tools and franz-go failed later passed" in " ".join(out.split())
    assert "no cluster" in err
