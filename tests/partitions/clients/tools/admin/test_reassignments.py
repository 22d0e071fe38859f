"""Where the replicas of a broker go that leaves."""

import pytest

from metadata.cluster.decisions.balance import Nodes, TopicAndPartition
from partitions.clients.tools.admin.reassignments import balance
from partitions.clients.tools.admin.reassignments.balance import Seen
from partitions.clients.tools.admin.reassignments.moving import ClusterLayout, PlacementBroker
from partitions.clients.tools.errors import Failed


def layout(replicas: dict[int, tuple[int, ...]], **places: str) -> ClusterLayout:
    """Brokers 1 to 4 are live, 5 is not; `replicas` by partition."""
    nodes = {
        node: PlacementBroker(
            places.get(f"host{node}", f"h{node}"), places.get(f"rack{node}"), node != 5
        )
        for node in range(1, 6)
    }
    return ClusterLayout(nodes, {("t", number): found for number, found in replicas.items()})


def without(
    broker: int, there: ClusterLayout, drained: int | None = None
) -> dict[TopicAndPartition, Nodes]:
    return balance.without(broker, there, {node: Seen(node == drained, {}) for node in there.nodes})


def test_the_emptiest_brokers_get_the_replicas_in_the_same_place() -> None:
    there = layout({0: (1, 2), 1: (2, 3), 2: (3, 1), 3: (1, 3)})
    assert without(1, there) == {("t", 0): (4, 2), ("t", 2): (3, 4), ("t", 3): (2, 3)}


def test_a_rack_that_the_partition_lacks_comes_first() -> None:
    there = layout({0: (1, 2), 1: (3, 3), 2: (3, 3)}, rack1="a", rack2="b", rack3="a", rack4="b")
    assert without(1, there) == {("t", 0): (3, 2)}


def test_a_machine_that_the_partition_lacks_comes_first() -> None:
    there = layout({0: (1, 2), 1: (3, 3), 2: (3, 3)}, host2="h", host4="h")
    assert without(1, there) == {("t", 0): (3, 2)}


def test_a_drained_broker_gets_nothing() -> None:
    there = layout({0: (1, 2), 1: (2, 3), 2: (3, 1)})
    assert without(1, there, drained=4) == {("t", 0): (3, 2), ("t", 2): (3, 2)}


def test_without_another_broker_nothing_is_moved() -> None:
    with pytest.raises(Failed, match="no other broker can take the replica of t-1"):
        without(4, layout({0: (4,), 1: (1, 2, 3, 4)}))


def test_the_only_broker_cannot_leave() -> None:
    there = layout({0: (1,)})
    with pytest.raises(Failed, match="broker 1 is the only one: add a broker first"):
        without(1, there._replace(nodes={1: there.nodes[1]}))
