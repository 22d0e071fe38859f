"""Acts as the administrator of a swarm test's delay topics, which hold records until they are due
and then deliver them to a target topic. It cancels pending records, and retries or drops those that
the target refused. It also checks delay topics after `quorate cluster recover`."""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.findings import Findings
from partitions.broker.delays.replicas import DelayPartition
from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import ClientError, configs, delays
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    Record,
    build_batch,
    iter_records,
    parse_header,
    split_batches,
)
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.network import US

SIZE_LIMIT: Final = "max.message.bytes"
_LOW_LIMIT: Final = "85"
"""With this `max.message.bytes`, a delay topic's target refuses most of the test's records as too
large."""
_RECOVERED_KEY: Final = b"after the recovery"


class DelayTopicKeeper:
    """Acts as the administrator of a delay topic, which holds records until they are due. It
    cancels pending records, makes the topic to which they are delivered refuse others for a while,
    and retries or drops the refused ones."""

    def __init__(
        self,
        context: SimulatedContext,
        delay_topic: str,
        target: str,
        size_limit: str | None,
        random: Random,
    ) -> None:
        self.removed: set[int] = set()
        """The test has cancelled or dropped the delayed records at these offsets of the delay
        topic, so they must never be delivered."""
        self.doubtful: set[int] = set()
        """The test has asked to cancel or drop the delayed records at these offsets, which may have
        succeeded. So they need not be delivered."""
        self.retried: set[int] = set()
        self._context, self._random = context, random
        self._delay_topic, self._target, self._size_limit = delay_topic, target, size_limit
        self._client = context.cluster.client()
        self._client.patience_us = 4 * US

    async def work(self) -> None:
        """Until the faults end, cancel waiting records at random, make the target topic refuse
        deliveries for a while, and retry or drop the refused records. Then retry until no refused
        record is left."""
        context, random = self._context, self._random
        while not context.healed:
            await context.pause(random.uniform(0, 0.8))
            try:
                await random.choice((self._cancel, self._refuse_for_a_while, self._decide))()
            except ClientError as error:
                if not error.retriable and error.code is not ErrorCode.UNSUPPORTED_VERSION:
                    raise Violation("refused-command", f"{self._delay_topic}: {error}") from error
        await self.settle()

    async def settle(self) -> None:
        """Restore the target topic's `max.message.bytes`, and retry the records that it has refused
        until the delay topic has none left. Raise Violation if that takes too long."""
        due_us, obstacle = self._context.now_us() + 2 * SETTLE_US, ""
        while self._context.now_us() < due_us:
            try:
                await self._set_limit(self._size_limit)
                await self._context.pause(0.5)
                if not (offsets := await self._kept()):
                    return
                obstacle = str(await self._retry(offsets))
            except ClientError as error:
                obstacle = str(error)
                await self._context.pause(0.2)
        raise Violation(
            "unsettled",
            f"the delay topic {self._delay_topic} still holds refused records after repeated "
            f"retries: {obstacle}",
        )

    async def _set_limit(self, limit: str | None) -> None:
        await configs.alter(
            self._client, configs.ConfigOwnerType.TOPIC, {self._target: {SIZE_LIMIT: limit}}
        )

    async def _refuse_for_a_while(self) -> None:
        await self._set_limit(_LOW_LIMIT)
        await self._context.pause(0.5)
        await self._set_limit(self._size_limit)

    async def _cancel(self) -> None:
        listed = (await delays.describe(self._client, self._delay_topic, 0, 3)).records
        offsets = [each.offset for each in listed if self._random.random() < 0.6]
        self.doubtful.update(offsets)
        self.removed.update(await delays.cancel(self._client, self._delay_topic, 0, offsets))

    async def _kept(self) -> list[int]:
        return [each.offset for each in await delays.refused(self._client, self._delay_topic, 0)]

    async def _retry(self, offsets: list[int]) -> dict[int, str]:
        self.retried.update(offsets)
        return await delays.retry(self._client, self._delay_topic, 0, offsets)

    async def _decide(self) -> None:
        offsets = [offset for offset in await self._kept() if self._random.random() < 0.6]
        self.doubtful.update(offsets[:1])
        self.removed.update(await delays.drop(self._client, self._delay_topic, 0, offsets[:1]))
        await self._retry(offsets)


async def waiting_in(client: SimClient, delay_topic: str) -> dict[int, int]:
    """Return the due time of every record that waits in the delay topic, by offset. This pages
    through the whole listing, since a response may hold as little as one record."""
    found: dict[int, int] = {}
    after = -1, -1
    while True:
        page = await delays.describe(client, delay_topic, 0, delays.PAGE_RECORDS, after)
        found |= {each.offset: each.due_time for each in page.records}
        if page.after_offset < 0:
            return found
        after = page.after_due_time, page.after_offset


def check_recovered_delay_topics(
    cluster: SimCluster, broker: SimBroker, findings: Findings
) -> None:
    """Check that a record sent to a delay topic after a forced recovery (`quorate cluster recover`)
    is not silently dropped.

    The recovery may cut off the end of the delay topic, while the target topic still remembers
    those offsets as delivered. A new record at such an offset could then be mistaken for a
    duplicate. Delay topics whose target was not recovered too are skipped.
    """
    manager, reactor = broker.broker.manager, cluster.reactor
    reactor.run_until(
        lambda: bool(broker.broker.delay_partitions.led()), limit_us=reactor.now_us() + US
    )
    for partition in broker.broker.delay_partitions.led():
        with suppress(KafkaError):
            target = manager.replicas.get(
                broker.broker.services.deliveries.find(partition.replica).group
            )
            if target is not None and target.is_leader:
                _check_new_record(cluster, partition, target, findings)


def _check_new_record(
    cluster: SimCluster, partition: DelayPartition, target: PartitionReplica, findings: Findings
) -> None:
    reactor, offset, position = cluster.reactor, partition.replica.end_offset, target.end_offset
    record = Record(key=_RECOVERED_KEY, headers=(("deliver-after", b"0s"),))
    batch = memoryview(build_batch([record], base_timestamp=reactor.wall_ms()))
    partition.replica.append(batch, parse_header(batch), acks=0, on_done=lambda outcome: None)
    due_ms, limit_us = parse_header(batch).max_timestamp, reactor.now_us() + 2 * US
    if not reactor.run_until(lambda: partition.waiting.is_done(due_ms, offset), limit_us=limit_us):
        return  # It still waits, as it does behind a transaction whose coordinator was lost.
    findings.checked["recovered rooms"] += 1
    kept, keys = partition.leading().state.kept, []
    while data := target.read(position, 2**20, at_least_one=True):
        for header, each in split_batches(data):
            keys += [found.key for found in iter_records(each)]
            position = header.next_offset
    if _RECOVERED_KEY not in keys and offset not in kept.rows | kept.undecided:
        findings.add(
            "lost-write", f"{partition.replica.topic} drops a record after a forced recovery"
        )
