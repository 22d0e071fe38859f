"""Runs a bank whose transfers are transactions, and checks what a restore has of it.

Each transfer writes a record to several partitions of BANK. An auditor copies that topic to AUDIT,
and commits its group's offsets in the same transactions. Half of the producers follow KIP-890.
"""

from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from itertools import count
from random import Random
from typing import Any, Final

from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, records
from partitions.protocol.records import Record, build_batch, iter_records
from partitions.testing.cluster import SimCluster
from partitions.testing.network import US
from partitions.testing.reading import visible
from partitions.testing.transactions import SimCommitter, TransactionalProducer

BANK, AUDIT, AUDITORS = "bank", "audit", "auditors"
PARTITIONS: Final = 3
TIMEOUT_MS: Final = 3000
PROMPT_MS: Final = 4000
"""A commit that is acknowledged sooner has all its markers."""


class _Teller:
    """A transactional producer that takes a new epoch after any failure."""

    def __init__(self, producer: TransactionalProducer) -> None:
        self.producer = producer
        producer.patience_us = 4 * US
        self.is_started = False
        self._sequences = Counter[tuple[object, str, int]]()

    async def begin(self) -> None:
        if not self.is_started or self.producer.is_unsure:
            await self.producer.start()
            self.is_started = True

    async def write(self, topic: str, partition: int, values: Sequence[bytes]) -> None:
        producer = self.producer
        await producer.add([(topic, partition)])
        batch = build_batch(
            [Record(value=value) for value in values],
            base_timestamp=producer.network.wall_ms(),
            producer_id=producer.identity.producer_id,
            producer_epoch=producer.identity.epoch,
            base_sequence=self._sequences[producer.identity, topic, partition],
            transactional=True,
        )
        await producer.produce(topic, partition, bytes(batch))
        self._sequences[producer.identity, topic, partition] += len(values)


class SimulatedBank:
    """The producers, and what they know of their transfers."""

    def __init__(self, cluster: SimCluster, random: Random, pause_s: float) -> None:
        """A producer pauses for up to `pause_s` before each step."""
        self._cluster, self._random, self._pause_s = cluster, random, pause_s
        self._numbers = count()
        self._acknowledged_ms: dict[bytes, int] = {}

    async def create(self, replicas: int) -> None:
        client = self._cluster.client()
        await client.create_topic(BANK, PARTITIONS, replicas)
        await client.create_topic(AUDIT, 1, replicas)

    def work(self, tellers: int, is_over: Callable[[], bool]) -> list[Coroutine[Any, Any, None]]:
        """Return the coroutines of the producers and of the auditor."""
        steps = [*[self._transfer] * tellers, self._audit]
        first = self._random.randrange(2)
        return [self._repeat(n, step, is_over) for n, step in enumerate(steps, first)]

    async def _repeat(
        self,
        number: int,
        step: Callable[[_Teller], Coroutine[Any, Any, None]],
        is_over: Callable[[], bool],
    ) -> None:
        def new_teller() -> _Teller:
            name, version = f"teller-{number}", 1 + number % 2
            return _Teller(self._cluster.transactional_producer(name, version, TIMEOUT_MS))

        teller = new_teller()
        while not (is_over() and teller.is_started):
            try:
                await self._pause()
                await teller.begin()
                await step(teller)
            except ClientError:
                teller.producer.close()
                teller = new_teller()
        teller.producer.close()

    async def _pause(self) -> None:
        await self._cluster.sleep(int(self._random.uniform(0, self._pause_s) * US))

    async def _transfer(self, teller: _Teller) -> None:
        partitions = self._random.choices(range(PARTITIONS), k=self._random.randint(2, 3))
        value, now_ms = b"%d/%d" % (next(self._numbers), len(partitions)), self._now_ms
        for partition in partitions:
            await teller.write(BANK, partition, [value])
            await self._pause()
        commits, asked_ms = self._random.random() < 0.9, now_ms()
        await teller.producer.end(commits=commits)
        if commits and now_ms() - asked_ms < PROMPT_MS:
            self._acknowledged_ms[value] = now_ms()

    def _now_ms(self) -> int:
        return self._cluster.reactor.wall_ms()

    async def _audit(self, teller: _Teller) -> None:
        producer, at = teller.producer, TopicPartition(BANK, self._random.randrange(PARTITIONS))
        start = end = max(
            0, (await offsets.committed(producer, AUDITORS, [at], stable=True))[at].offset
        )
        copies = []
        for header, batch, is_visible in records.batches_in(
            await records.fetch(producer, at, start, committed=True)
        ):
            own = iter_records(batch) if is_visible else ()
            copies += [b"%d@%d" % (at.partition, e.offset) for e in own if e.offset >= start]
            end = max(end, header.next_offset)
        if copies:
            await teller.write(AUDIT, 0, copies)
            await self._pause()
            await producer.commit_offsets(SimCommitter(AUDITORS), {at: end})
            await producer.end(commits=True)

    async def faults(self, client: Client, bank: str, audit: str, until_ms: int) -> list[str]:
        """Return what is wrong with the restored topics `bank` and `audit`, which must have the
        transfers that were acknowledged before `until_ms`."""
        asked = [TopicPartition(bank, number) for number in range(PARTITIONS)]
        committed = await offsets.committed(client, AUDITORS, asked)
        legs, read = Counter[bytes](), Counter[bytes | None]()
        for at in asked:
            for record in await visible(client, *at):
                legs[record.value or b""] += 1
                if record.offset < committed[at].offset:
                    read[b"%d@%d" % (at.partition, record.offset)] += 1
        copied = Counter(record.value for record in await visible(client, audit))
        acknowledged = {value for value, ms in self._acknowledged_ms.items() if ms < until_ms}
        found: dict[str, Sequence[object]] = {
            "transfers are restored in part": [
                value for value, own in legs.items() if own != int(value.partition(b"/")[2])
            ],
            "acknowledged transfers are missing": sorted(acknowledged - legs.keys()),
            "the auditor would skip": [*(read - copied)],
            "the auditor would repeat, or has copied what is missing": [*(copied - read)],
        }
        return [f"{text}: {values[:5]}" for text, values in found.items() if values]
