from pathlib import Path
from random import Random
from typing import Any

import pytest

from jepsen.histories import edn
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from tests.jepsen.checkers.brokers import Run


def read(path: Path, text: str) -> list[Op]:
    path.write_text(text, encoding="utf-8")
    return list(edn.read(path))


def test_it_is_printed_as_jepsen_has_it(tmp_path: Path) -> None:
    history = [
        Op(INVOKE, 0, "send", [["send", 5, 1]], 12),
        Op(OK, 0, "poll", [["rebalance", [5]], ["poll", {"5": [[0, 1]]}]], 13, "no leader"),
    ]
    edn.write(tmp_path / "history.edn", history)
    assert (tmp_path / "history.edn").read_text(encoding="utf-8").splitlines() == [
        "{:type :invoke, :process 0, :f :send, :value [[:send 5 1]], :time 12, :index 0}",
        "{:type :ok, :process 0, :f :poll, :value [[:poll {5 [[0 1]]}]], :time 13, "
        ':error "no leader", :rebalance-log [{:keys [5]}], :index 1}',
    ]


def test_what_was_written_is_read(tmp_path: Path) -> None:
    history = Run(Random(1), subscribed=False).go(300)
    history.append(Op(INFO, NEMESIS, "kill", {"n1": ["-", "a b", 'c"\\\n', True, -1.5e300]}))
    edn.write(tmp_path / "history.edn", history)
    assert list(edn.read(tmp_path / "history.edn")) == history


OPERATION = "{:type :fail, :process 3, :f :read, :value %s}"


@pytest.mark.parametrize(
    "text, value",
    [
        ("nil", None),
        ("[true, 12N 1.5M -3e2]", [True, 12, 1.5, -300.0]),
        ("#{:a/b}", ["a/b"]),
        ("(1 2)", [1, 2]),
        ('"a\x07\\n"', "a\x07\n"),
        ("{1 :a, [2] nil}", {"1": "a", "[2]": None}),
        ('#object[java.lang.Object 0x1f "a \\"b\\""]', ["java.lang.Object", "0x1f", 'a "b"']),
        ('#inst "2026-01-01"', "2026-01-01"),
        ('"a ;\n]\\" b"', 'a ;\n]" b'),
        ("[1 #_2 #_ [3 #_4] #_#_5 6 7]", [1, 7]),
        ("##Inf", float("inf")),
    ],
)
def test_what_jepsen_prints_is_read(tmp_path: Path, text: str, value: Any) -> None:
    assert read(tmp_path / "history.edn", OPERATION % text) == [Op(FAIL, 3, "read", value)]


def test_records_and_vectors_of_operations_are_read(tmp_path: Path) -> None:
    one = "#jepsen.history.Op" + OPERATION % 1
    assert read(tmp_path / "history.edn", f"; old\n[{one}\n {one}]") == [Op(FAIL, 3, "read", 1)] * 2


def test_a_rebalance_may_have_been_before_any_poll(tmp_path: Path) -> None:
    line = "{:type :ok :process 1 :f :txn :value [[:poll {}] [:send 1 2] [:poll {}]]"
    read_ = read(tmp_path / "history.edn", line + " :rebalance-log [{:keys [2]} {:keys [1 2]}]}")
    moved = ["rebalance", [1, 2]]
    assert read_[0].value == [moved, ["poll", {}], ["send", 1, 2], moved, ["poll", {}]]


@pytest.mark.parametrize(
    "text",
    [
        *("]", "{:type)", "{:type}", '"abc', "[#_]", "{:type :ok}", "5", "[5]", "(", "{:type :ok"),
        *("[[]]", "[" * 101, "{:type :okay :f :read}", "{:type :ok :f :read :time :now}"),
        "{:type :ok :f :poll :rebalance-log [1]}",
    ],
)
def test_anything_else_is_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(ValueError, match=r"history\.edn"):
        read(tmp_path / "history.edn", text)


def test_elle_needs_neither_a_name_nor_a_process(tmp_path: Path) -> None:
    found = read(tmp_path / "history.edn", "{:type :ok :value [[:r :x nil]]}")
    assert found == [Op(OK, 0, "txn", [["r", "x", None]])]


def test_the_limit_is_for_each_operation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(edn, "HISTORY", edn.HISTORY._replace(bytes_max=100))
    assert len(read(tmp_path / "history.edn", "[" + f"{OPERATION % 1}\n" * 9 + "]")) == 9
    with pytest.raises(ValueError, match="an operation has at most"):
        read(tmp_path / "history.edn", OPERATION % ("[" + "1\n" * 50 + "]"))


def test_a_wrong_line_among_many_is_named(tmp_path: Path) -> None:
    good = f"{OPERATION % 1}\n" * 3000
    with pytest.raises(ValueError, match="line 3002: the type"):
        read(tmp_path / "history.edn", f"[\n{good}{{:type :okay :f :read}}\n{good}]")


@pytest.mark.parametrize(
    "text", ['"a', '[1] "a', '"' + '\\"' * 10**6, ":" * 10**6 + '"', '[:a"b"]'], ids=len
)
def test_texts_without_an_end_are_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(ValueError, match=r"history\.edn"):
        read(tmp_path / "history.edn", text)
