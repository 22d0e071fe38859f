"""The store inside simulated brokers."""

from typing import Any

from metadata.store.errors import StoreError
from metadata.store.member import StoreMember
from metadata.store.operations import Operation
from partitions.testing import SimCluster

SETTINGS = {"store.listener": "127.0.0.1:7"}


def member(cluster: SimCluster, node: int) -> StoreMember:
    found = cluster.brokers[node].broker.store
    assert found is not None
    return found


async def write(cluster: SimCluster, node: int, operation: Operation) -> int:
    answers: list[int] = []

    def answered(result: Any = None, error: StoreError | None = None) -> None:
        assert error is None, error
        answers.append(result[0])

    member(cluster, node).write(operation, answered)
    while not answers:
        await cluster.sleep(1_000)
    return answers[0]


async def value(cluster: SimCluster, node: int, key: bytes) -> bytes | None:
    told: list[bool] = []
    member(cluster, node).reads.confirm(lambda: told.append(True))
    while not told:
        await cluster.sleep(1_000)
    row = member(cluster, node).machine.keys.get(key)
    return None if row is None else row[1]
