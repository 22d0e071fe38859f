from collections.abc import Sequence
from random import Random
from typing import Any

import pytest

from jepsen.clients.reassignments import is_complete, scatter, spread
from partitions.clients.kafka import NO_RETRY, Address, Client, ClientError
from partitions.clients.kafka.sockets import run
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

NODES = (1, 2, 3)


class Cluster:
    """The network and the connection of a cluster in which moves are complete at once."""

    def __init__(self) -> None:
        self.replicas = {
            "orders": [[1, 2, 3], [2, 3, 1]],
            "returns": [[1, 2, 3]],
            "__consumer_offsets": [[3, 1, 2]],
        }
        self.moving: list[Any] = []
        self.error = ErrorCode.NONE
        self.observers: Sequence[int] = ()

    is_closed = False

    def now_s(self) -> float:
        return 0

    def connection(self, address: Address) -> Cluster:
        return self

    async def open(self, timeout_s: float) -> None:
        pass

    async def request(self, question: Any, version: int, timeout_s: float, alone: bool) -> Any:
        answers = {
            ApiKey.METADATA: self._topics,
            ApiKey.ALTER_PARTITION_REASSIGNMENTS: lambda: self._assign(question),
            ApiKey.LIST_PARTITION_REASSIGNMENTS: self._moving,
            ApiKey.DESCRIBE_QUORUM: self._quorum,
        }
        return answers[question.API_KEY]()

    def _topics(self) -> Any:
        m = wire.metadata
        topics = [
            m.MetadataResponseTopic(
                error_code=0,
                name=name,
                is_internal=name.startswith("__"),
                partitions=[
                    m.MetadataResponsePartition(
                        error_code=ErrorCode.LEADER_NOT_AVAILABLE,
                        partition_index=index,
                        leader_id=-1,
                        replica_nodes=nodes,
                        isr_nodes=[],
                        offline_replicas=[],
                    )
                    for index, nodes in enumerate(partitions)
                ],
            )
            for name, partitions in self.replicas.items()
        ]
        return m.MetadataResponse(brokers=[], topics=topics)

    def _assign(self, question: Any) -> Any:
        m = wire.alter_partition_reassignments
        for topic in question.topics:
            for part in topic.partitions:
                self.replicas[topic.name][part.partition_index] = part.replicas
        return m.AlterPartitionReassignmentsResponse(
            error_code=self.error, error_message=None, responses=[]
        )

    def _moving(self) -> Any:
        m = wire.list_partition_reassignments
        return m.ListPartitionReassignmentsResponse(
            error_code=0, error_message=None, topics=self.moving
        )

    def _quorum(self) -> Any:
        m = wire.describe_quorum

        def members(nodes: Sequence[int]) -> list[Any]:
            return [m.ReplicaState(replica_id=node, log_end_offset=1) for node in nodes]

        part = m.ResponsePartitionData(
            partition_index=0,
            error_code=0,
            leader_id=1,
            leader_epoch=1,
            high_watermark=1,
            current_voters=members(NODES),
            observers=members(self.observers),
        )
        topic = m.ResponseTopicData(topic_name="__cluster_metadata", partitions=[part])
        return m.DescribeQuorumResponse(error_code=0, topics=[topic])


def do(work: Any, cluster: Any, *arguments: Any) -> Any:
    versions = {key: wire.version_range(key)[1] for key in ApiKey}
    client = Client(cluster, [Address("broker", 1)], retry=NO_RETRY, versions=versions)
    return run(work(client, NODES, *arguments))


def test_one_partition_of_each_topic_of_clients_moves() -> None:
    counts = set()
    for seed in range(20):
        cluster = Cluster()
        before = {name: list(partitions) for name, partitions in cluster.replicas.items()}
        do(scatter, cluster, Random(seed))
        orders, returns = cluster.replicas["orders"], cluster.replicas["returns"]
        moved = [now is not then for now, then in zip(orders, before["orders"], strict=True)]
        assert sorted(moved) == [False, True]
        assert cluster.replicas["__consumer_offsets"] == before["__consumer_offsets"]
        assert set(returns[0]) <= set(NODES)
        counts.add(len(set(returns[0])))
    assert counts == {2, 3}


def test_a_cluster_is_complete_when_everything_is_on_enough_nodes_again() -> None:
    cluster = Cluster()
    assert do(is_complete, cluster)
    cluster.replicas["orders"][1] = [1, 2]
    assert not do(is_complete, cluster)
    do(spread, cluster)
    assert cluster.replicas["orders"] == [[1, 2, 3], [2, 3, 1]]
    assert do(is_complete, cluster)


def test_a_cluster_is_not_complete_while_a_partition_moves_or_a_vote_is_missing() -> None:
    moving, learning = Cluster(), Cluster()
    m = wire.list_partition_reassignments
    part = m.OngoingPartitionReassignment(partition_index=0)
    moving.moving = [m.OngoingTopicReassignment(name="orders", partitions=[part])]
    learning.observers = [3]
    assert not do(is_complete, moving)
    assert not do(is_complete, learning)


def test_only_deleted_topics_may_be_missing() -> None:
    cluster = Cluster()
    cluster.error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    do(spread, cluster)
    cluster.error = ErrorCode.REQUEST_TIMED_OUT
    with pytest.raises(ClientError, match="REQUEST_TIMED_OUT"):
        do(spread, cluster)
