"""The topic of a share group's dead letters is deleted while it is in use.

The workload `share` of `quorate jepsen simulate` tests the rest under faults.
"""

from typing import Any

from jepsen.checkers.deliveries import REJECT
from jepsen.clients.client import AsyncClient, Failed
from jepsen.clients.share_groups import DEAD_LETTER_TOPIC
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.system import SimSystem
from jepsen.workloads import share
from partitions.testing import SimCluster

KEY, COUNT = 0, 5
WAIT_US = 30_000_000


def test_records_that_fail_later_have_dead_letters_in_the_next_topic() -> None:
    cluster = SimCluster(1, settings=share.SETTINGS)
    system = SimSystem(cluster, 0)
    cluster.start()

    async def insist(client: AsyncClient, f: str, value: Any = None) -> Any:
        while True:
            try:
                return await client.invoke(f, value)
            except Failed:
                await cluster.sleep(50_000)

    async def reject(worker: AsyncClient) -> list[list[int]]:
        """Send some records, and reject them. Returns their keys and offsets."""
        sent = await insist(worker, "send", [["send", KEY, n] for n in range(COUNT)])
        polled = {"key": KEY, "count": COUNT, "done": []}
        while not (found := await insist(worker, "poll", polled))["records"]:
            pass
        done = [[offset, REJECT] for offset, *_ in found["records"]]
        await worker.invoke("acknowledge", {"key": KEY, "done": done})
        return [[KEY, offset] for _, _, (offset, _) in sent]

    async def read(expected: list[list[int]]) -> None:
        """Wait for these dead letters."""
        reader, dead_letters = system.client("share", 2), []
        deadline_us = cluster.reactor.now_us() + WAIT_US
        while missing := [each for each in expected if each not in dead_letters]:
            assert cluster.reactor.now_us() < deadline_us, f"no dead letter for {missing}"
            dead_letters += await insist(reader, "letters")

    async def story() -> None:
        await cluster.client().create_topic(TOPIC, PARTITIONS, 3)
        worker = system.client("share", 1)
        await insist(worker, "subscribe", [KEY])
        await read(await reject(worker))
        await reject(worker)
        await cluster.client().delete_topic(DEAD_LETTER_TOPIC)
        await read(await reject(worker))

    cluster.run(story())
