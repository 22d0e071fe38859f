import json
import socket
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from jepsen.clients.client import Client, Unsuitable
from jepsen.faults import inconclusive
from jepsen.histories.files import Recorder
from jepsen.histories.operation import INVOKE, OK, Op
from jepsen.links.kinds import KINDS
from jepsen.links.links import Links
from jepsen.live import adapter_calls, runner, runs
from jepsen.live.runner import LivePlan, RunProgress
from jepsen.reports import run_directories
from jepsen.systems import SYSTEMS
from jepsen.workloads import workers
from jepsen.workloads.register import RegisterWorkload
from raftlog import free_ports
from tests.kits.memory_system import MemorySystem, RefusingClient

OPTIONS = runs.RunOptions(
    "memory", "register", LivePlan(["kill:one"], 0.2, seed=1, are_named=False)
)


@pytest.fixture(autouse=True)
def memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(SYSTEMS, "memory", MemorySystem)


def test_a_run_leaves_its_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "WATCH_S", 0.05)
    monkeypatch.setattr(runner, "CLIENT_GRACE_S", float("inf"))  # or failed swaps add clients
    shown: list[RunProgress] = []
    directory = runs.new_directory(tmp_path, OPTIONS)
    verdict = runs.make(OPTIONS, directory, shown.append)
    assert (verdict.valid, verdict.doubts()) == (None, [inconclusive.NONE_INJECTED])
    assert verdict.figures.keys() >= {"operations", "availability"}
    assert shown[0].ended[OK]
    results = run_directories.read_results(directory)
    assert (results["seed"], results["faults"], results["ended"]) == (1, ["kill:one"], True)
    assert results["verdict"]["valid"] is None
    writers, readers = [1, 2, 3, 1, 2], [1, 2, 3]
    assert sorted(results["client_nodes"]) == sorted(writers * 2 + readers)
    assert (results["clients"], results["clients_given"]) == (5, False)
    again = runs.judge(run_directories.history_of(directory), "register")
    runs.add_stored(again, results)
    assert again == verdict


def test_what_cannot_be_done_to_links_is_left_out_and_named() -> None:
    plan = LivePlan(["kill", "partition:ring", "loss"], 1, seed=1)
    system = MemorySystem()
    system.links = Links("nobody is root")
    left, why = runs.injectable(plan, system, RegisterWorkload())
    assert (left.faults, why) == (
        ["kill"],
        {"partition:ring": "nobody is root", "loss": "nobody is root"},
    )


@pytest.mark.parametrize(
    ("nodes", "refusal", "is_needed"), [(3, "", True), (1, "", False), (3, "not ours", False)]
)
def test_a_partition_is_needed_where_the_suite_owns_the_network(
    tmp_path, monkeypatch, nodes, refusal, is_needed
):
    class Unbreakable(MemorySystem):
        @classmethod
        def refuses(cls, fault):
            return refusal if fault == "partition" else ""

        def start(self):
            self.nodes = range(1, nodes + 1)
            super().start()

    monkeypatch.setitem(SYSTEMS, "memory", Unbreakable)
    for name, kind in KINDS.items():
        monkeypatch.setitem(KINDS, name, kind._replace(missing=lambda: "not on this machine"))
    options = OPTIONS._replace(plan=LivePlan(["kill", "partition"], 0.1, seed=1, pace=50))
    verdict = runs.make(options, runs.new_directory(tmp_path, options), lambda _: None)
    assert (inconclusive.CANNOT_PARTITION in verdict.doubts()) == is_needed


def test_a_single_node_can_be_cut_off_from_its_clients() -> None:
    system = MemorySystem()
    system.nodes, system.links = [1], Links()
    left, why = runs.injectable(
        LivePlan(["slow", "slow:clients"], 1, seed=1), system, RegisterWorkload()
    )
    assert (left.faults, list(why)) == (["slow:clients"], ["slow"])


def test_a_run_says_which_links_it_had(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(
        KINDS, "namespaces", KINDS["namespaces"]._replace(missing=lambda: "no root")
    )
    asked = OPTIONS._replace(plan=replace(OPTIONS.plan, faults=["loss"]))
    directory = runs.new_directory(tmp_path, asked)
    assert (
        "namespaces"
        in runs.make(asked, directory, lambda _: None).figures["not injectable"]["loss"]
    )
    assert run_directories.read_results(directory)["links"] == "proxies"


def test_links_that_cannot_be_set_up_are_refused_only_if_a_fault_needs_them(tmp_path, monkeypatch):
    lacking = KINDS["namespaces"]._replace(missing=lambda: "no root")
    monkeypatch.setitem(KINDS, "namespaces", lacking)
    asked = OPTIONS._replace(links="namespaces")
    assert runs.make(asked, runs.new_directory(tmp_path, asked), lambda _: None).figures
    asked = asked._replace(plan=replace(OPTIONS.plan, faults=["kill", "partition"]))
    with pytest.raises(Unsuitable, match="--links namespaces, which cannot be set up: no root"):
        runs.make(asked, runs.new_directory(tmp_path, asked), lambda _: None)


@pytest.mark.parametrize("node", ["uses only TCP", "uses UDP", "does not start"])
def test_a_run_says_that_proxies_carry_no_udp_if_that_may_matter(
    tmp_path, caplog, monkeypatch, node
) -> None:
    class Gossiping(MemorySystem):
        def __init__(self, directory, links, nodes):
            super().__init__(directory, links, nodes)
            self.links = links

        def start(self):
            if node == "does not start":
                raise Unsuitable("no quorum")
            (port,) = free_ports.pick(1)
            self.links.publish(1, port)
            if node == "uses UDP":
                host = self.links.listens(1)
                family = socket.AF_INET6 if ":" in host else socket.AF_INET
                stack.enter_context(socket.socket(family, socket.SOCK_DGRAM)).bind((host, port))
            super().start()

    monkeypatch.setitem(SYSTEMS, "memory", Gossiping)
    asked = OPTIONS._replace(links="proxies", plan=replace(OPTIONS.plan, faults=["loss"]))
    with ExitStack() as stack:
        if node == "does not start":
            stack.enter_context(pytest.raises(Unsuitable, match="no quorum"))
        runs.make(asked, runs.new_directory(tmp_path, asked), lambda _: None)
    assert (runs.NO_UDP in caplog.text) == (node != "uses only TCP")


def test_the_latest_run_is_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    store = Path("store")
    directories = [runs.new_directory(store, OPTIONS) for _ in range(3)]
    for directory in directories:
        runs.write_results(directory, OPTIONS, None)
    assert list(run_directories.runs(store)) == directories
    for latest in (
        store / run_directories.LATEST,
        store / "memory-register" / run_directories.LATEST,
    ):
        assert latest.resolve(strict=True) == directories[-1].resolve()


def test_a_run_that_was_killed_is_judged_by_what_it_left(tmp_path: Path) -> None:
    directory = runs.new_directory(tmp_path, OPTIONS)
    runs.write_results(directory, OPTIONS, None)
    with Recorder(directory / run_directories.HISTORY) as history:
        history.append(Op(INVOKE, 0, "read", [1, None]))
        history.append(Op(OK, 0, "read", [1, 7]))
        history.append(Op(INVOKE, 0, "read", [1, None]))
    results = run_directories.read_results(directory)
    assert (results["ended"], results["verdict"]) == (False, None)
    assert runs.judge(
        run_directories.history_of(directory), results["workload"]
    ).anomalies.keys() == {"nonlinearizable"}


@pytest.mark.parametrize("document", [None, "{", "[]", json.dumps({"workload": "other"})])
def test_other_directories_are_no_runs(tmp_path: Path, document: str | None) -> None:
    if document is not None:
        (tmp_path / run_directories.RESULTS).write_text(document)
    with pytest.raises(Unsuitable, match="is not the directory of a run"):
        run_directories.read_results(tmp_path)


def test_a_system_that_does_not_start_is_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stopped = []

    class Broken(MemorySystem):
        def start(self) -> None:
            raise Unsuitable("no disk")

        def stop(self) -> None:
            stopped.append(self)

    monkeypatch.setitem(SYSTEMS, "memory", Broken)
    with pytest.raises(Unsuitable, match="no disk"):
        runs.make(OPTIONS, runs.new_directory(tmp_path, OPTIONS), lambda _: None)
    assert stopped


def test_nodes_that_are_stuck_write_down_what_they_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Stuck(MemorySystem):
        def client(self, kind: str, node: int) -> Client:
            return RefusingClient()

        def dump(self) -> None:
            assert self.running
            dumped.append(self)

    dumped: list[Stuck] = []
    monkeypatch.setattr(workers, "RECOVERY_S", 0.05)
    monkeypatch.setattr(adapter_calls, "READY_S", 0.05)
    monkeypatch.setitem(SYSTEMS, "memory", Stuck)
    runs.make(OPTIONS, runs.new_directory(tmp_path, OPTIONS), lambda _: None)
    assert len(dumped) == 1


def test_a_report_that_fails_does_not_hide_the_verdict(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    runs.write_report(tmp_path)
    assert f"the report of {tmp_path} failed" in caplog.text
