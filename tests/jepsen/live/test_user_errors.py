"""The mistakes of an adapter end its run with a sentence."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from jepsen.adapter import Expects
from jepsen.clients.client import Unknown, Unsuitable
from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.live.user_errors import TRACEBACK, check_result, check_system, new_workload
from jepsen.systems import SYSTEMS
from jepsen.systems.processes import Processes
from jepsen.workloads import WORKLOADS
from jepsen.workloads.results import RESULTS, table
from tests.kits.memory_system import MemorySystem

OPERATIONS = [(kind, f) for kind, results in RESULTS.items() for f in results]
PAGE = Path(__file__).parents[3] / "docs/reference/suite-adapters.md"


@pytest.mark.parametrize(("kind", "f"), OPERATIONS)
def test_each_example_has_its_shape_and_answers_its_request(kind: str, f: str) -> None:
    result = RESULTS[kind][f]
    check_result(RESULTS[kind], f, result.request, result.example)
    assert result.answers is None or result.answers(result.request, result.example)
    with pytest.raises(Unsuitable, match=f"the client's {f} of .* returned <object"):
        check_result(RESULTS[kind], f, result.request, object())


def test_the_page_has_the_results_of_all_workloads() -> None:
    assert {workload.client for workload in WORKLOADS.values()} == RESULTS.keys()
    assert table() in PAGE.read_text()


def failure(invoke, tmp_path, monkeypatch, workload="queue") -> str:
    class Client:
        def invoke(self, f, value):
            return invoke(f, value)

        def close(self):
            pass

    class System(MemorySystem):
        kinds = frozenset([workload])

        def client(self, kind, node):
            return Client()

    monkeypatch.setitem(SYSTEMS, "mine", System)
    options = runs.RunOptions("mine", workload, LivePlan([], 600, seed=1))
    with pytest.raises(Unsuitable) as raised:
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)
    return str(raised.value)


def test_a_result_of_the_wrong_shape_ends_the_run_at_once(tmp_path, monkeypatch) -> None:
    said = failure(lambda f, value: [["poll", {}]] if f == "poll" else value, tmp_path, monkeypatch)
    assert "the client's send of [['send', " in said
    assert "for example, [['send', 0, [41, 7]]]" in said


def test_an_exception_is_told_with_its_place(tmp_path, monkeypatch) -> None:
    said = failure(lambda f, value: {}[f], tmp_path, monkeypatch)
    assert said.startswith("test_user_errors.py:")
    assert "raised KeyError: 'assign'. A client raises Failed" in said
    assert "Traceback" in (tmp_path / "latest" / TRACEBACK).read_text()


@pytest.mark.parametrize(
    ("client", "said"),
    [(None, "returned None, which lacks invoke"), (SimpleNamespace(invoke=print), "lacks close")],
)
def test_a_client_needs_its_methods(client, said, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(MemorySystem, "client", lambda *_: client)
    monkeypatch.setitem(SYSTEMS, "mine", MemorySystem)
    options = runs.RunOptions("mine", "register", LivePlan([], 600, seed=1))
    with pytest.raises(Unsuitable, match=said):
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)


def test_a_class_that_is_no_adapter_is_told_what_it_lacks(monkeypatch) -> None:
    monkeypatch.setitem(SYSTEMS, "mine", type("Mine", (), {"client": print}))
    with pytest.raises(Unsuitable, match=r"mine lacks kinds, start, stop.* quorate\.suite\."):
        runs.workloads_of("mine")


def test_one_kind_may_be_a_text(monkeypatch) -> None:
    monkeypatch.setitem(SYSTEMS, "mine", type("Mine", (MemorySystem,), {"kinds": "total-queue"}))
    assert runs.workloads_of("mine") == ["total-queue"]


def test_the_time_for_a_start_is_an_option(tmp_path, monkeypatch) -> None:
    class Slow(Processes):
        kinds = frozenset(["register"])

        def command(self, node):
            return ["sleep", 600]  # A number is a word too.

        def start(self):
            self.heal()
            self.wait_until(lambda node: False)

        def client(self, kind, node):
            raise AssertionError("no node serves")

    monkeypatch.setitem(SYSTEMS, "slow", Slow)
    options = runs.RunOptions("slow", "register", LivePlan([], 1, 1, start_timeout_s=0.2), nodes=1)
    with pytest.raises(Unsuitable, match=r"does not serve after 0.2 s \(--start-timeout"):
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)


@pytest.mark.parametrize("outcome", ["7", Unknown("no answer", b"7")])
def test_a_message_is_a_number_also_if_its_outcome_is_unknown(
    outcome, tmp_path, monkeypatch
) -> None:
    def invoke(f, value):
        if f == "dequeue" and isinstance(outcome, Unknown):
            raise outcome
        return outcome if f == "dequeue" else value

    said = failure(invoke, tmp_path, monkeypatch, "total-queue")
    assert "dequeue of None returned" in said


def test_a_file_is_not_taken_for_a_module(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("shop.py").touch()
    with pytest.raises(Unsuitable, match="as in shop:Shop"):
        SYSTEMS["shop.py:Shop"]


@pytest.mark.parametrize(
    ("methods", "said"),
    [
        ({"next": lambda *_: "read"}, r"next\(\) returned .read., which is not a pair"),
        ({"next": lambda *_: None}, r"next\(\) returned \w+, which is not a pair"),
        ({"last": lambda *_: []}, r"last\(\) returned \[\], which is not a pair"),
        ({"judge": lambda *_: True}, r"judge\(\) returned True, not a Verdict"),
        ({"expects": {"writes": ["write"]}}, "`expects` of mine is {'writes'"),
        ({"expects": Expects}, "`expects` of mine is <class"),
        ({"expects": (Expects(),)}, r"`expects` of mine is \(Expects"),
        ({"last": None, "ended": None}, "mine lacks last, ended"),
        ({"__init__": lambda self, size: None}, "mine cannot be created: TypeError: .*size"),
    ],
)
def test_a_mistake_of_a_workload_is_a_sentence(methods, said, tmp_path, monkeypatch) -> None:
    monkeypatch.setitem(SYSTEMS, "memory", MemorySystem)
    monkeypatch.setitem(WORKLOADS, "mine", type("Mine", (WORKLOADS["register"],), methods))
    options = runs.RunOptions("memory", "mine", LivePlan([], 0.01, seed=1))
    with pytest.raises(Unsuitable, match=said):
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)


@pytest.mark.parametrize("needs", [[bool], {"nothing was listed": True}])
@pytest.mark.parametrize("name", ["needs", "attempts"])
def test_needs_are_tests_by_their_texts(name, needs) -> None:
    with pytest.raises(TypeError, match=f"`{name}` is a dict"):
        Expects(**{name: needs})


@pytest.mark.parametrize("command", ["sleep 600", None])
def test_a_command_is_a_list_of_texts(command, tmp_path, monkeypatch) -> None:
    parts = {"kinds": "set", "command": lambda *_: command, "start": Processes.heal, "client": None}
    monkeypatch.setitem(SYSTEMS, "mine", type("Mine", (Processes,), parts))
    options = runs.RunOptions("mine", "set", LivePlan([], 1, 1), nodes=1)
    with pytest.raises(Unsuitable, match="not a list of strings"):
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)


def test_another_use_of_the_name_expects_gets_a_warning(capsys) -> None:
    new_workload("mine", type("Mine", (WORKLOADS["register"],), {"expects": 7}))
    assert "the `expects` of mine is 7" in capsys.readouterr().err


def test_a_system_has_no_expectations() -> None:
    with pytest.raises(Unsuitable, match="belongs to the workload"):
        check_system("mine", type("Mine", (MemorySystem,), {"expects": Expects()}))
