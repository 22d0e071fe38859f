"""Tests a share group with a retry backoff and a dead-letter topic. During the faults, commands
replay the dead letters into the original topic, and most of them are killed midway.

Each record is a job with a fixed behaviour: the consumer accepts it, releases it once and then
accepts it, always releases it, or rejects it. A job that was replayed from the dead-letter topic is
always accepted.
"""

from collections import Counter
from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.draw import DEAD_LETTER_TOPICS
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm import commands
from jepsen.simulated.swarm.ledgers import read_whole
from partitions.clients.kafka import ClientError, configs
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import (
    ACCEPT,
    REJECT,
    RELEASE,
    AcquiredRecord,
    ShareConsumer,
)
from partitions.protocol.records import Record, build_batch
from partitions.testing.command import SimCommand
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.reading import bounds

TOPIC, GROUP, DEAD_LETTER_TOPIC = "tasks", "task-workers", "dlq.failed-tasks"
JOBS: Final = 40
BACKOFF_MS: Final = 500
_FINE, _FLAKY, _HOPELESS, _REJECTED = range(4)


class DrawnQueue:
    """Tests a share group that is used as a work queue.

    It has one partition, one consumer, and an administrator who copies failed records from the
    dead-letter topic back into the original topic.
    """

    def __init__(
        self, context: SimulatedContext, dead_letter_topic: str, random: Random, findings: Findings
    ) -> None:
        self._context, self._cluster = context, context.cluster
        self._dead_letter_topic, self._random, self._findings = dead_letter_topic, random, findings
        self._fates = random.choices(range(4), (4, 2, 1, 2), k=JOBS)
        self._jobs = [
            Record(
                key=random.choice((None, b"%d" % number)),
                value=random.randbytes(random.choice((10, 10, 900))),
                headers=(("job", b"%d" % number),),
            )
            for number in range(JOBS)
        ]
        self._strays = [Record(key=b"stray")] * random.randrange(2)
        self._accepted: set[int] = set()
        """The records that the consumer has processed and accepted, whether or not its
        acknowledgement reached the broker."""
        self._ended: set[int] = set()
        self._released_us: dict[int, int] = {}
        """When each offset was released, to check the retry backoff. Only releases that the broker
        has confirmed count."""

    async def create(self) -> None:
        """Create a topic for a share group to consume and a dead-letter topic, configure the group,
        and produce the test's records. Sometimes also put an unrelated record into the dead-letter
        topic, which must stay there when the dead letters are copied back."""
        client = self._cluster.client()
        own = {"errors.deadletterqueue.group.enable": "true", "retention.ms": "-1"}
        await client.create_topic(
            DEAD_LETTER_TOPIC, 1, 3, own | DEAD_LETTER_TOPICS[self._dead_letter_topic]
        )
        await client.create_topic(TOPIC, 1, 3, {"retention.ms": "-1"})
        settings = {
            "errors.deadletterqueue.topic.name": DEAD_LETTER_TOPIC,
            "errors.deadletterqueue.copy.record.enable": "true",
            "share.auto.offset.reset": "earliest",
            "share.delivery.count.limit": "3",
            "share.record.lock.duration.ms": "2000",
            "share.redelivery.backoff.ms": str(BACKOFF_MS),
        }
        await configs.alter(
            SimCommand(self._cluster).client(self._cluster),
            configs.ConfigOwnerType.GROUP,
            {GROUP: settings},
        )
        for topic, records in (TOPIC, self._jobs), (DEAD_LETTER_TOPIC, self._strays):
            if records:
                producer = (await client.init_producer_id()).producer_id
                # The time is before that of any dead letter, however wrong a broker's clock is.
                batch = build_batch(
                    records,
                    base_timestamp=1,
                    producer_id=producer,
                    producer_epoch=0,
                    base_sequence=0,
                )
                await client.produce(topic, 0, bytes(batch))

    async def work(self) -> None:
        """Act as the share group's consumer, and accept, release or reject each record. Go on until
        the faults have ended and the group has no lag."""
        context, client = self._context, SimCommand(self._cluster).client(self._cluster)
        member = f"worker-{self._random.getrandbits(32)}"
        worker, due_us = ShareConsumer(client, GROUP, member, TOPIC, lambda error: None), 0
        while True:
            messages = await worker.fetch(3, 0.2)
            received_us = context.now_us()
            for message in messages:
                await self._handle(worker, message, received_us)
            await context.pause(self._random.uniform(0, 0.2))
            if context.healed and not messages:
                due_us = due_us or context.now_us() + 2 * SETTLE_US
                with suppress(ClientError):
                    places = await progress.positions(client, GROUP, GroupProtocol.SHARE)
                    if [each.lag for each in places.values()] == [0]:
                        break
                if context.now_us() > due_us:
                    raise Violation("stuck", f"{GROUP} does not finish consuming {TOPIC}")
        await worker.close()
        client.close()

    async def _handle(
        self, worker: ShareConsumer, message: AcquiredRecord, received_us: int
    ) -> None:
        offset, job = message.record.offset, _job(message.record)
        fate = self._fates[job] if offset < JOBS else _FINE
        fails = fate == _HOPELESS or (fate == _FLAKY and message.deliveries == 1)
        kind = RELEASE if fails else REJECT if fate == _REJECTED else ACCEPT
        if kind == ACCEPT:
            self._accepted.add(job)
        sent_us = self._context.now_us()
        if await worker.acknowledge(message, kind) is not None:
            return  # A leader that was replaced may deliver anything, but stores nothing.
        if offset in self._ended:
            self._findings.add("duplicate", f"{TOPIC} has ended offset {offset} twice")
        if offset in self._released_us and not self._context.has_planned("clock"):
            self._findings.checked["pauses"] += 1
            if received_us < self._released_us[offset] + 900 * BACKOFF_MS:  # Clocks drift.
                self._findings.add("skipped-backoff", f"{TOPIC} at offset {offset}")
        if kind == RELEASE:
            self._released_us[offset] = sent_us
        else:
            self._ended.add(offset)

    async def replay(self) -> None:
        """Until the faults end, keep running the command that copies dead letters back into their
        original topic, and kill most of its runs midway."""
        while not self._context.healed:
            await self._context.pause(self._random.uniform(0.2, 1.5))
            await self._replay(killed_at=self._random.randrange(25, 50))

    async def _replay(self, killed_at: int | None = None) -> int | None:
        return await commands.replay(self._cluster, TOPIC, GROUP, DEAD_LETTER_TOPIC, killed_at)

    async def check(self) -> None:
        """Copy the dead letters back into their original topic a last time. Then check that the
        share consumer has processed every record, and that dead letters came back unchanged and no
        more often than they were written."""
        findings, client = self._findings, self._cluster.client()
        await self.work()
        if (stayed := await self._replay()) != len(self._strays):
            findings.add("refused-command", f"{stayed} dead letters stay in {DEAD_LETTER_TOPIC}")
        await self.work()
        returned = (await read_whole(client, TOPIC))[JOBS:]
        for record in returned:
            if record._replace(offset=-1, timestamp=-1) != self._jobs[_job(record)]:
                findings.add("changed-record", f"{TOPIC} at offset {record.offset}")
        first, end = (await bounds(client, DEAD_LETTER_TOPIC))[:2]
        if len(returned) > end - len(self._strays):
            findings.add(
                "duplicate", f"{end} dead letters came back as {Counter(map(_job, returned))}"
            )
        if self._strays and first:
            findings.add(
                "lost-write", f"a trim of {DEAD_LETTER_TOPIC} has passed a dead letter that stays"
            )
        if lost := sorted(set(range(JOBS)) - self._accepted):
            findings.add("lost-write", f"the jobs {lost} of {TOPIC} were never done")
        findings.checked["replayed letters"] += len(returned)


def _job(record: Record) -> int:
    return int(dict(record.headers)["job"] or b"")
