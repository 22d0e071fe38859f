"""Compares what a cluster has with what its model says."""

import re
from collections.abc import Iterator
from random import Random
from typing import Final

from jepsen.simulated.life.group_model import DemandedOffsets
from jepsen.simulated.life.model import GRACE_MS, ModelledRecord, ModelledTopic, RecordFate
from jepsen.simulated.life.state import Life
from partitions.clients.kafka import ClientError, TopicPartition
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol.errors import ErrorCode
from partitions.testing.network import US
from partitions.testing.reading import bounds, visible
from raftlog.testing.disk import VirtualDisk

OWED: Final = "records that a group must get"
FORBIDDEN: Final = "records that a group must not get"
ERASURE_MS: Final = 120_000
_VALUE: Final = re.compile(rb"<value \d+>")


async def records(life: Life) -> None:
    """Read every partition, and report the records that are gone too early or stay too long."""
    for topic in life.model.topics.values():
        for partition, known in enumerate(topic.partitions):
            if known:
                await _check_partition(life, topic, partition)


async def _check_partition(life: Life, topic: ModelledTopic, partition: int) -> None:
    model, known = life.model, topic.partitions[partition]
    # Reading takes time, so what must be gone is decided before it, and what must exist after it.
    model.apply_rules()
    overdue = [each for each in known if model.fate(topic, each) is RecordFate.MUST_BE_GONE]
    start, found = await _read(life, topic.name, partition)
    for record in known:
        if found.get(record.offset) == record.value:
            record.may_have_expired = False  # From now on, only the present rules may delete it.
    model.apply_rules()
    needed = [each for each in known if model.fate(topic, each) is RecordFate.MUST_EXIST]
    life.findings.checked[RecordFate.MUST_EXIST.value] += len(needed)
    life.findings.checked[RecordFate.MUST_BE_GONE.value] += len(overdue)
    life.findings.checked[RecordFate.MAY_BE_GONE.value] += len(known) - len(needed) - len(overdue)
    if lost := [each for each in needed if found.get(each.offset) != each.value]:
        name = "lost-job" if model.queues(topic) else "early-deletion"
        life.findings.add(name, _describe(life, topic, partition, lost, "are gone"))
    if kept := [each for each in overdue if each.offset in found]:
        life.findings.add("late-deletion", _describe(life, topic, partition, kept, "are there"))
    if strays := sorted(found.keys() - {each.offset for each in known}):
        life.findings.add("unexpected", f"{topic.name}-{partition} has the offsets {strays}")
    known[:] = [each for each in known if each.offset >= start]


async def _read(life: Life, topic: str, partition: int) -> tuple[int, dict[int, bytes | None]]:
    """Return a partition's log start, and its values by offset."""
    start, _ = await bounds(life.client, topic, partition)
    try:
        found = await visible(life.client, topic, partition)
    except ClientError as error:
        has_moved = (await bounds(life.client, topic, partition))[0] > start
        if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE or not has_moved:
            raise
        return await _read(life, topic, partition)
    return start, {record.offset: record.value for record in found}


def _describe(
    life: Life, topic: ModelledTopic, partition: int, wrong: list[ModelledRecord], what: str
) -> str:
    now, limits = life.now(), life.model.limits(topic)
    queues = [group for group, reader in topic.readers.items() if reader.is_queue]
    return (
        f"at {now.uptime_ms / 1000} s, the offsets {[each.offset for each in wrong]} of "
        f"{topic.name}-{partition} {what}; the first is {now.wall_ms - wrong[0].sent_ms} ms old. "
        f"In force: retention.ms={limits.age_ms}, retention.bytes={limits.size_bytes}, "
        f"cleanup.policy={','.join(sorted(limits.policy))}. Queues: {', '.join(queues) or 'none'}"
    )


async def delivery(
    life: Life,
    group: str,
    at: TopicPartition,
    position: int,
    demanded: DemandedOffsets,
    *,
    is_overtaken: bool,
) -> bool:
    """Check what a group's member gets if it reads a partition from `position`, and return whether
    it gets anything. If it `is_overtaken` by retention, it need not get anything."""
    _, found = await _read(life, *at)
    owed = [] if is_overtaken else [each for each in found if each >= demanded.owed_from]
    forbidden = [each for each in found if each < demanded.forbidden_below]
    life.findings.checked[OWED] += len(owed)
    life.findings.checked[FORBIDDEN] += len(forbidden)
    begins = f"at {life.now().uptime_ms / 1000} s, {group} starts at {position} in {at.topic}"
    if skipped := [each for each in owed if each < position]:
        life.findings.add("skipped-record", f"{begins}-{at.partition}, and misses {skipped}")
    if unwanted := [each for each in forbidden if each >= position]:
        life.findings.add("unwanted-record", f"{begins}-{at.partition}, and gets {unwanted}")
    return any(each >= position for each in found)


async def has_topic(life: Life, group: str, topic: str) -> bool:
    """Return whether a share group has an offset in a topic."""
    found = await progress.positions(life.client, group, GroupProtocol.SHARE)
    return any(each.topic == topic for each in found)


async def dead_letter(life: Life, topic: str, value: bytes, *, is_required: bool) -> None:
    """Wait for the dead letter of a rejected job. There need be none if retention was free to
    delete the job first."""
    due_ms = life.now().uptime_ms + 2 * GRACE_MS
    life.findings.checked["dead letters"] += is_required
    while value not in (await _read(life, topic, 0))[1].values():
        if life.now().uptime_ms > due_ms:
            if is_required:
                trouble = life.trouble.value if life.trouble else "no trouble"
                detail = f"at {due_ms / 1000} s, with {trouble}, {topic} lacks a rejected job"
                life.findings.add("missing-dead-letter", detail)
            return
        await life.cluster.sleep(US // 4)


async def erasure(life: Life) -> None:
    """Wait until no write-ahead log has the values of deleted topics and of requested compactions,
    and report those that stay longer than the manual says."""
    erased = {value.rstrip(b".") for value in life.erased - life.dead_letters}
    life.findings.checked["erased values"] += len(erased)
    due_ms = life.now().uptime_ms + ERASURE_MS
    for broker in life.cluster.running():
        while left := sorted(erased.intersection(_values_in(broker.disk, "wal"))):
            if life.now().uptime_ms > due_ms:
                detail = f"the write-ahead log of broker {broker.node} has {left[0].decode()}"
                life.findings.add("unerased-value", detail)
                break
            await life.cluster.sleep(5 * US)


def _values_in(disk: VirtualDisk, folder: str) -> Iterator[bytes]:
    disk = disk.copy(Random(0))
    for name in disk.listdir(folder):
        file = disk.open(f"{folder}/{name}")
        yield from _VALUE.findall(file.pread(file.size(), 0))
