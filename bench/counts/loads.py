"""The operations that are counted. They run on sockets and in a simulation alike."""

from collections.abc import Sequence
from typing import NamedTuple

from partitions.clients.kafka import Address, Client, TopicPartition, records, topics
from partitions.clients.kafka.network import Network
from partitions.protocol.records import Record, build_batch

PARTITIONS = 6
AHEAD_MS = 600_000
PAUSE_S = 0.01
"""After each turn, so that it has ended on all brokers when the next one begins."""
WAIT_MS = 20_000
WARMING_TURNS = 2 * PARTITIONS


class Load(NamedTuple):
    """Batches that are written in turns. An operation is one batch."""

    title: str
    records: int
    record_bytes: int
    at_once: int
    """Batches of a turn, each to another partition."""
    is_read: bool
    """A consumer waits at the end of each partition."""
    turns: int


LOADS = {
    "record": Load("one record of 100 B in flight", 1, 100, 1, is_read=False, turns=120),
    "read": Load("the same, with a waiting consumer", 1, 100, 1, is_read=True, turns=120),
    "batches": Load("16 KiB to six partitions at once, read", 16, 1024, 6, is_read=True, turns=30),
    "mib": Load("a MiB of records of 1 KiB", 1000, 1024, 1, is_read=False, turns=48),
}


class Traffic:
    """One load on a topic of its own."""

    def __init__(self, name: str, network: Network, bootstrap: Sequence[Address]) -> None:
        self.load = LOADS[name]
        self._topic = name
        self._network = network
        self._writers = [Client(network, bootstrap) for _ in range(self.load.at_once)]
        self._readers = [Client(network, bootstrap) for _ in range(PARTITIONS * self.load.is_read)]
        values = [Record(value=bytes(self.load.record_bytes))] * self.load.records
        # The batch is sent again and again, and must not look like a backfill.
        self._batch = bytes(build_batch(values, base_timestamp=network.wall_ms() + AHEAD_MS))
        self._ends = [0] * PARTITIONS

    async def prepare(self) -> None:
        """Create the topic, and do what only happens the first time."""
        await topics.create(self._writers[0], self._topic, PARTITIONS, 3)
        await self.run(WARMING_TURNS)

    async def run(self, turns: int) -> None:
        """Every partition gets the same number of batches."""
        each = turns * self.load.at_once // PARTITIONS * self.load.records
        reading = [self._read(number, each) for number in range(len(self._readers))]
        await self._network.gather([*reading, self._write(turns)])

    async def _write(self, turns: int) -> None:
        for turn in range(turns):
            await self._network.sleep(PAUSE_S)
            places = [
                TopicPartition(self._topic, (turn + number) % PARTITIONS)
                for number in range(len(self._writers))
            ]
            await self._network.gather(
                [
                    records.produce(writer, place, self._batch)
                    for writer, place in zip(self._writers, places, strict=True)
                ]
            )

    async def _read(self, number: int, count: int) -> None:
        place, end = TopicPartition(self._topic, number), self._ends[number] + count
        while (offset := self._ends[number]) < end:
            part = await records.fetch(self._readers[number], place, offset, wait_ms=WAIT_MS)
            self._ends[number] += len(part.records or b"") // len(self._batch) * self.load.records

    def close(self) -> None:
        """Close the connections."""
        for client in (*self._writers, *self._readers):
            client.close()
