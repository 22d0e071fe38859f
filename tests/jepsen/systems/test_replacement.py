from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any

import pytest

from jepsen.clients import reassignments
from jepsen.clients.client import Failed, Unknown
from jepsen.systems import brokers, quorate
from jepsen.systems.etcd import Etcd
from jepsen.systems.processes import Processes
from jepsen.systems.quorate import Quorate


class Sleepers(Processes):
    """Nodes that only have a file, and cannot change their members while one of them is down."""

    complete = True

    def command(self, node: int) -> list[str]:
        (self.directory / str(node)).mkdir(exist_ok=True)
        (self.directory / str(node) / "data").touch()
        return ["sleep", "60"]

    def is_complete(self) -> bool:
        return self.complete

    def change_members(self, node: int) -> None:
        assert node not in self.running()
        if len(self.running()) < 2:
            raise Failed("no majority")


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Sleepers]:
    system = Sleepers(tmp_path)
    system.heal()
    yield system
    system.stop()


def has_data(system: Sleepers) -> list[int]:
    """The nodes with the files of their first start."""
    return [node for node in system.nodes if (system.directory / str(node) / "old").exists()]


def test_a_node_loses_its_files_once_the_others_have_agreed(nodes: Sleepers) -> None:
    for node in nodes.nodes:
        (nodes.directory / str(node) / "old").touch()
    nodes.replace(1)
    assert (nodes.running(), has_data(nodes)) == ([1, 2, 3], [2, 3])
    nodes.kill(3)
    with pytest.raises(Failed, match="no majority"):
        nodes.replace(2)
    with pytest.raises(Failed, match="another node"):
        nodes.replace(1)
    assert (nodes.running(), has_data(nodes)) == ([1], [2, 3])
    nodes.heal()
    assert (nodes.running(), has_data(nodes)) == ([1, 2, 3], [3])


def test_one_replacement_waits_for_the_other(nodes: Sleepers) -> None:
    nodes.complete = False
    with pytest.raises(Failed, match="another node"):
        nodes.replace(1)
    assert nodes.running() == [1, 2, 3]


class SleepingBrokers(Quorate):
    """Brokers that only have a directory. `asked` has the requests that they would get."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.asked: list[tuple[str, int]] = []
        self.complete = True

    def command(self, node: int) -> list[str]:
        return ["sleep", "60"]

    def _format(self, nodes: Collection[int], voters: Sequence[str] = ()) -> None:
        for node in nodes:
            assert not (self.directory / str(node)).exists()
            (self.directory / str(node)).mkdir()

    def answer(self, addresses: Sequence[tuple[str, int]], request: Callable[..., Any]) -> Any:
        """In place of `ask_any`."""
        name = getattr(request, "func", request).__name__
        node = next(node for node, port in self.clients.items() if port == addresses[0][1])
        if node not in self.running():
            raise Unknown("no broker responds")
        self.asked.append((name, node))
        return self.complete if name == reassignments.is_complete.__name__ else None


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SleepingBrokers]:
    system = SleepingBrokers(tmp_path)
    monkeypatch.setattr(quorate, "ask_any", system.answer)
    monkeypatch.setattr(brokers, "ask_any", system.answer)
    system.begin()
    yield system
    system.stop()


def test_a_new_broker_gets_its_partitions_before_others_are_lost(cluster: SleepingBrokers) -> None:
    cluster.replace(2)
    assert cluster.asked[-1] == ("spread", 2), "only this one knows when it has joined"
    joins = "controller.quorum.bootstrap.servers"
    assert [joins in cluster.settings(node) for node in cluster.nodes] == [False, True, False]
    cluster.complete = False
    with pytest.raises(Failed, match="another node"):
        cluster.replace(1)
    with pytest.raises(Failed, match="does not have all partitions"):
        cluster.reassign(Random(1))
    cluster.complete = True
    cluster.reassign(Random(1))
    assert cluster.asked[-1][0] == "scatter"


def test_partitions_return_to_all_brokers_at_the_heal(cluster: SleepingBrokers) -> None:
    cluster.reassign(Random(1))
    cluster.kill(1)
    cluster.heal(but=[1])
    assert cluster.asked[-1][0] == "scatter"
    cluster.heal()
    cluster.heal()
    assert [name for name, _ in cluster.asked] == ["scatter", "spread"]


def test_a_new_member_of_etcd_may_exit_only_until_it_has_joined(tmp_path, monkeypatch):
    monkeypatch.setattr(Processes, "ended", lambda self: [(1, "exit 1"), (2, "exit 1")])
    monkeypatch.setattr(Etcd, "_ask_any", lambda self, nodes, ask: None)
    system = Etcd(tmp_path)
    try:
        system.change_members(1)
        assert system.ended() == [(2, "exit 1")]
        (tmp_path / "1" / "member" / "wal").mkdir(parents=True)
        assert len(system.ended()) == 2
    finally:
        system.stop()
