"""Dead letters are written although their topic is deleted, or the disks are full.

The workload `share` of `quorate jepsen simulate` tests the rest under faults.
"""

from typing import Any

import pytest

from jepsen.checkers.deliveries import REJECT
from jepsen.clients.client import AsyncClient, Failed
from jepsen.clients.share_groups import DEAD_LETTER_TOPIC
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.system import SimSystem
from jepsen.workloads import share
from partitions.broker.replicas.full_disk import CHECK_US, DiskGuard
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.health_causes import HealthCause
from partitions.testing import SimCluster
from tests.kits.mutants import mutate

KEY, COUNT = 0, 5
WAIT_US = 30_000_000


class Workers:
    """A share group whose worker rejects all records."""

    def __init__(self) -> None:
        self.cluster = cluster = SimCluster(1, settings=share.SETTINGS)
        self.system = SimSystem(cluster, 0)
        cluster.start()
        cluster.run(cluster.client().create_topic(TOPIC, PARTITIONS, 3))
        self.worker = self.system.client("share", 1)
        cluster.run(self.insist(self.worker, "subscribe", [KEY]))

    async def insist(self, client: AsyncClient, f: str, value: Any = None) -> Any:
        while True:
            try:
                return await client.invoke(f, value)
            except Failed:
                await self.cluster.sleep(50_000)

    async def send(self) -> list[list[int]]:
        """Send some records, and return their keys and offsets."""
        sent = await self.insist(self.worker, "send", [["send", KEY, n] for n in range(COUNT)])
        return [[KEY, offset] for _, _, (offset, _) in sent]

    async def reject(self, sent: list[list[int]]) -> list[list[int]]:
        polled = {"key": KEY, "count": COUNT, "done": []}
        while not (found := await self.insist(self.worker, "poll", polled))["records"]:
            pass
        done = [[offset, REJECT] for offset, *_ in found["records"]]
        await self.worker.invoke("acknowledge", {"key": KEY, "done": done})
        return sent

    async def read(self, expected: list[list[int]]) -> None:
        """Wait for these dead letters."""
        reader, dead_letters = self.system.client("share", 2), []
        deadline_us = self.cluster.reactor.now_us() + WAIT_US
        while missing := [each for each in expected if each not in dead_letters]:
            assert self.cluster.reactor.now_us() < deadline_us, f"no dead letter for {missing}"
            dead_letters += await self.insist(reader, "letters")

    async def reject_on_full_disks(self, share_of_reserve: float) -> list[list[int]]:
        await self.read(await self.reject(await self.send()))
        sent = await self.send()
        for each in self.cluster.running():
            free = int(share_of_reserve * each.broker.manager.disk.minimum())
            each.disk.capacity_bytes = each.disk.root.used_bytes() + free
        await self.cluster.sleep(2 * CHECK_US)
        assert all(each.broker.manager.disk.full for each in self.cluster.running())
        return await self.reject(sent)


def test_records_that_fail_later_have_dead_letters_in_the_next_topic() -> None:
    workers = Workers()

    async def story() -> None:
        await workers.read(await workers.reject(await workers.send()))
        await workers.reject(await workers.send())
        await workers.cluster.client().delete_topic(DEAD_LETTER_TOPIC)
        await workers.read(await workers.reject(await workers.send()))

    workers.cluster.run(story())


def test_dead_letters_are_written_where_producers_and_replication_have_stopped() -> None:
    workers = Workers()
    rejected = workers.cluster.run(workers.reject_on_full_disks(0.48))
    workers.cluster.run(workers.read(rejected))


def test_health_names_dead_letters_that_find_no_space() -> None:
    workers = Workers()

    async def story() -> None:
        await workers.reject_on_full_disks(0.42)
        await workers.cluster.sleep(10_000_000)

    workers.cluster.run(story())
    warnings = [each for sim in workers.cluster.running() for each in sim.broker.warnings()]
    (text,) = [each.text for each in warnings if each.cause is HealthCause.DEAD_LETTERS_STUCK]
    assert "too full even for dead letters" in text


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right",
    [
        (PartitionReplica.append, "if writer is PartitionWriter.DELIVERY"),
        (DiskGuard.takes_message, "return has_dead_letters"),
    ],
)
def test_mutant_is_caught(function, right, monkeypatch) -> None:
    mutate(monkeypatch, function, right, f"{right} and False")
    with pytest.raises(AssertionError, match="no dead letter"):
        test_dead_letters_are_written_where_producers_and_replication_have_stopped()
