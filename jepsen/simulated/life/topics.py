"""The steps that concern topics and their records."""

from collections.abc import Iterable, Sequence
from random import Random
from typing import Final

from jepsen.simulated import tiering
from jepsen.simulated.life.limits import DAY_MS, HOUR_MS, Settings
from jepsen.simulated.life.model import ModelledRecord, ModelledTopic
from jepsen.simulated.life.state import Life
from partitions.clients.kafka import configs, topics
from partitions.clients.tools.admin import compaction
from partitions.protocol.records import Record, build_batch
from partitions.testing.network import US

NAMES: Final = ("clicks", "jobs", "orders")
"""There are few, so that they are used again."""
REPLICAS: Final = 3
PARTITIONS_MAX: Final = 3
VALUE_BYTES: Final = 400
BACKFILL_AGE_MS: Final = 30 * DAY_MS
KEYS: Final = (b"ann", b"bob")
SHORT: Final = {"retention.ms": "1500"}
SMALL: Final = {"retention.bytes": "1500", "segment.bytes": "1024"}
SESSIONS: Final = {**SHORT, "cleanup.policy": "compact,delete"}
KINDS: Final[tuple[Settings, ...]] = (
    {},
    {},
    SHORT,
    SESSIONS,
    SMALL,
    {"cleanup.policy": "compact"},
)
CHANGES: Final = {
    "retention.ms": ("1500", "3000", "-1"),
    "retention.bytes": ("1500",),
    "cleanup.policy": ("delete", "compact", "compact,delete"),
}
TIERED: Final = {
    name: tiering.CONFIGS[name] for name in ("remote.storage.enable", "local.retention.bytes")
} | {"cleanup.policy": "delete"}
NO_TOPIC: Final = "no topic fits"


def any_of(candidates: Iterable[ModelledTopic], random: Random) -> ModelledTopic | None:
    """Draw one of these topics, if there are any."""
    listed = list(candidates)
    return random.choice(listed) if listed else None


async def free_name(life: Life, random: Random) -> str:
    """Return a name that no topic has. If all are taken, delete a topic."""
    name = random.choice([each for each in NAMES if each not in life.model.topics] or NAMES)
    if name in life.model.topics:
        await remove(life, life.model.topics[name])
    return name


def small_segments(random: Random) -> dict[str, str]:
    """Draw the settings with which a topic's segments end, and are compacted, soon."""
    return {
        "segment.ms": "400",
        "segment.bytes": random.choice(("1024", "1000000")),
        "min.cleanable.dirty.ratio": "0.01",
    }


async def add(life: Life, name: str, kind: Settings, random: Random) -> ModelledTopic:
    """Create an empty topic."""
    settings, partitions = small_segments(random) | dict(kind), random.choice((1, 1, 2))
    async with life.changing():
        await life.client.create_topic(name, partitions, REPLICAS, settings)
    topic = ModelledTopic(name, settings, [[] for _ in range(partitions)])
    life.model.create_topic(topic)
    life.groups.create_topic(name, partitions, has_wrong_clocks=life.model.clock_error_ms != 0)
    return topic


async def remove(life: Life, topic: ModelledTopic) -> None:
    """Delete a topic."""
    async with life.changing():
        await life.client.delete_topic(topic.name)
    forget(life, topic)


def forget(life: Life, topic: ModelledTopic) -> None:
    """Tell the model that a topic was deleted."""
    del life.model.topics[topic.name]
    life.groups.delete_topic(topic.name)
    life.erased |= {record.value for record in topic.records()}


async def configure(life: Life, topic: ModelledTopic, changes: dict[str, str | None]) -> None:
    """Change a topic's settings. None deletes one."""
    async with life.changing():
        await configs.alter(life.client, configs.ConfigOwnerType.TOPIC, {topic.name: changes})
    topic.settings = {name: value for name, value in (topic.settings | changes).items() if value}


async def send(
    life: Life, topic: ModelledTopic, partition: int, key: bytes, age_ms: int = 0
) -> None:
    """Write one record with a unique value, and a timestamp that is `age_ms` old."""
    if life.model.clock_error_ms <= -HOUR_MS:
        return  # Brokers refuse timestamps that are so far in their future.
    serial = next(life.serials)
    key, value = key or b"%d" % serial, (b"<value %d>" % serial).ljust(VALUE_BYTES, b".")
    producer = await life.client.init_producer_id()
    sent_ms = life.now().wall_ms
    batch = build_batch(
        [Record(key=key, value=value)],
        base_timestamp=sent_ms - age_ms,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        base_sequence=0,
    )
    offset = await life.client.produce(topic.name, partition, bytes(batch))
    record = ModelledRecord(
        offset=offset,
        key=key,
        value=value,
        size_bytes=len(batch),
        timestamp_ms=sent_ms - age_ms,
        sent_ms=sent_ms,
        acknowledged_ms=life.now().wall_ms,
        unnoticed_lag_ms=life.model.unnoticed_lag_ms,
    )
    topic.partitions[partition].append(record)
    life.groups.ends[topic.name][partition] = offset + 1


async def fill(life: Life, topic: ModelledTopic, random: Random) -> None:
    """Write a few records to a topic. Some repeat a key, and sometimes all are a backfill."""
    age_ms = BACKFILL_AGE_MS if random.random() < 0.15 else 0
    for _ in range(random.choice((2, 4, 8))):
        partition = random.randrange(len(topic.partitions))
        await send(life, topic, partition, random.choice((*KEYS, b"", b"")), age_ms)


# --- steps


async def create(life: Life, random: Random, kinds: Sequence[Settings] = KINDS) -> str:
    """Create a topic with the settings of one of `kinds`, and write to it."""
    topic = await add(life, await free_name(life, random), random.choice(kinds), random)
    await fill(life, topic, random)
    return f"{topic.name} with {topic.settings}"


async def delete(life: Life, random: Random) -> str:
    """Delete a topic, and leave its groups as they are."""
    if (topic := any_of(life.model.topics.values(), random)) is None:
        return NO_TOPIC
    await remove(life, topic)
    return topic.name


async def write(life: Life, random: Random) -> str:
    """Write to all topics."""
    for topic in life.model.topics.values():
        await fill(life, topic, random)
    return ", ".join(life.model.topics) or NO_TOPIC


async def backfill(life: Life, random: Random) -> str:
    """Write a record whose timestamp is long past to all topics."""
    for topic in life.model.topics.values():
        await send(life, topic, random.randrange(len(topic.partitions)), b"", BACKFILL_AGE_MS)
    return ", ".join(life.model.topics) or NO_TOPIC


async def write_busy_key(life: Life, random: Random) -> str:
    """Write one key to a topic with `compact,delete`, for longer than its retention."""
    fitting = [x for x in life.model.topics.values() if SESSIONS.items() <= x.settings.items()]
    topic = any_of(fitting, random) or await add(
        life, await free_name(life, random), SESSIONS, random
    )
    await send(life, topic, 0, b"")
    for _ in range(16):
        await life.cluster.sleep(US * 3 // 10)
        await send(life, topic, 0, KEYS[0])
        life.model.apply_rules()
    return f"{topic.name} with {topic.settings}"


async def add_partition(life: Life, random: Random) -> str:
    """Add a partition to a topic, and write to it."""
    fitting = [x for x in life.model.topics.values() if len(x.partitions) < PARTITIONS_MAX]
    if (topic := any_of(fitting, random)) is None:
        return NO_TOPIC
    async with life.changing():
        await topics.grow(life.client, topic.name, len(topic.partitions) + 1, idempotent=True)
    topic.partitions.append([])
    life.groups.ends[topic.name].append(0)
    await send(life, topic, len(topic.partitions) - 1, b"")
    return topic.name


async def alter(life: Life, random: Random) -> str:
    """Set a topic's retention or cleanup policy, or delete that setting."""
    if (topic := any_of(life.model.topics.values(), random)) is None:
        return NO_TOPIC
    is_tiered = TIERED.items() <= topic.settings.items()
    name = random.choice([each for each in CHANGES if not (is_tiered and each in TIERED)])
    value = None if name in topic.settings else random.choice(CHANGES[name])
    await configure(life, topic, {name: value})
    return f"{topic.name}: {name}={value}"


async def tier(life: Life, random: Random) -> str:
    """Move a topic's closed segments to the object store."""
    fitting = [each for each in life.model.topics.values() if not each.may_be_compacted]
    if (topic := any_of(fitting, random)) is None:
        return NO_TOPIC
    await configure(life, topic, {**TIERED})
    return topic.name


async def trim(life: Life, random: Random) -> str:
    """Delete a partition's first records."""
    fitting = [x for x in life.model.topics.values() if "delete" in life.model.limits(x).policy]
    if (topic := any_of(fitting, random)) is None:
        return NO_TOPIC
    partition = random.randrange(len(topic.partitions))
    if not (records := topic.partitions[partition]):
        return NO_TOPIC
    removed = records[: random.randint(1, len(records))]
    await life.client.delete_records(topic.name, partition, removed[-1].offset + 1)
    for record in removed:
        record.is_removed = True
    return f"{topic.name}-{partition} up to offset {removed[-1].offset}"


async def compact(life: Life, random: Random) -> str:
    """Write to a compacted topic, and run `quorate topic compact --now`."""
    fitting = [x for x in life.model.topics.values() if "compact" in life.model.limits(x).policy]
    if (topic := any_of(fitting, random)) is None:
        return NO_TOPIC
    await fill(life, topic, random)
    (described,) = (await life.client.metadata([topic.name])).topics
    replicas = [(x.partition_index, node) for x in described.partitions for node in x.replica_nodes]
    watch = compaction.CompactionWatch(life.client, topic.name, replicas)
    requested_ms = await compaction.request(life.client, topic.name, await watch.look())
    states = await watch.wait(requested_ms, 3)
    if all(each.requested_ms >= requested_ms for each in states):
        life.erased |= {record.value for record in life.model.compact(topic)}
    elif not life.model.clock_error_ms:  # A replica waits until its clock shows the request's time.
        life.findings.add("refused-command", f"the requested compaction does not end: {states}")
    return topic.name
