"""What every old client must do. `name` is new for each check, for its topics and groups."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from random import Random

from confluent_kafka.admin import OffsetSpec

from partitions.protocol.records import Codec, parse_header
from tests.interop.old_clients.clients import Client
from tests.interop.old_clients.cluster import MECHANISMS, PARTITIONS, Cluster, now_ms
from tests.interop.old_clients.processes import (
    PATIENCE_S,
    Access,
    Message,
    compare,
    member,
    place,
    produce,
)
from tests.kits.live.waiting import wait_for

LARGE_BYTES = 150_000
"""More than two blocks of LZ4 or snappy."""
HOUR_MS = 3_600_000
FILLER = b"filler"
"""The key of records that are only written to close a segment."""


def value(size: int, seed: object) -> bytes:
    """Half of it can be compressed."""
    return Random(str(seed)).randbytes(size // 2).ljust(size, b".")


def messages(
    topic: str,
    keys: Iterable[object],
    size: int | None = 200,
    partitions: int = PARTITIONS,
    age_ms: int = 0,
) -> list[Message]:
    """A record with each key for each partition; tombstones without a size."""
    at = now_ms() - age_ms
    return [
        Message(topic, part, -1, at - number % 7, key, size and value(size, (at, key, part)))
        for number, key in enumerate(k if isinstance(k, bytes) else str(k).encode() for k in keys)
        for part in range(partitions)
    ]


def in_all_codecs(client: Client, topic: str) -> list[tuple[str, list[Message]]]:
    """A batch with one small record, many records, and a large one."""
    return [
        (codec, messages(topic, [f"{codec}-{size}-{n}" for n in range(count)], size))
        for codec in client.codecs
        for count, size in ((1, 300), (40, 200), (1, LARGE_BYTES))
    ]


def latest(written: Iterable[Message]) -> list[Message]:
    """What a compaction leaves."""
    return list({(m[:2], m.key): m for m in sorted(written, key=place)}.values())


def check_stored(cluster: Cluster, topic: str, expected: Sequence[Message]) -> None:
    """With acks=1 a record is acknowledged before it can be read."""
    wanted = {*map(place, expected)}
    wait_for(lambda: wanted <= {*map(place, cluster.stored(topic))}, PATIENCE_S, "the records")
    compare(cluster.stored(topic), expected, "stored")


def check_read(client: Client, access: Access, topic: str, expected: Sequence[Message]) -> None:
    """A new group must read exactly this."""
    with member(client, access, topic, topic) as consumer:
        consumer.wait_for(expected)
        compare([m for m in consumer.leave() if m.key != FILLER], expected, "read")


def produces(client: Client, cluster: Cluster, name: str) -> None:
    cluster.create(name)
    sent = produce(client, cluster.access, in_all_codecs(client, name))
    check_stored(cluster, name, sent)
    used = {Codec(parse_header(batch).codec).name.lower() for batch in cluster.batches(name, 0)}
    assert used == {*client.codecs}, f"the batches have the codecs {used}"


def consumes(client: Client, cluster: Cluster, name: str) -> None:
    """A second member joins, and goes on where the first one was."""
    cluster.create(name)
    early = [m for codec, some in in_all_codecs(client, name) for m in cluster.write(some, codec)]
    late: list[Message] = []
    with member(client, cluster.access, name, name) as first:
        first.wait_for(early)
        compare(first.read(), early, "read")
        wait_for(lambda: cluster.committed(name) == _ends(early), PATIENCE_S, "committed offsets")
        with member(client, cluster.access, name, name) as second:

            def shares() -> list[Message]:
                late.extend(cluster.write(messages(name, [len(late)])))
                return second.read()

            wait_for(shares, PATIENCE_S, "the second member to get a record")
            wait_for(lambda: {*late} <= {*first.read(), *second.read()}, PATIENCE_S, "all records")
            wait_for(lambda: cluster.committed(name) == _ends(late), PATIENCE_S, "later offsets")
            assert {*second.leave()} <= {*late}, "the second member ignored the committed offsets"
        last = cluster.write(messages(name, ["last"]))
        first.wait_for(last)
        assert {*first.leave()} <= {*early, *late, *last}, "records that nobody wrote"
    assert cluster.committed(name) == _ends(last), "the last offsets are not committed"


def _ends(written: Iterable[Message]) -> dict[tuple[str, int], int]:
    return {m[:2]: m.offset + 1 for m in sorted(written, key=place)}


def authenticates(mechanism: str, client: Client, cluster: Cluster, name: str) -> None:
    cluster.create(name)
    access = cluster.sasl_access(mechanism)
    sent = produce(client, access, [("none", messages(name, range(3)))])
    check_read(client, access, name, sent)
    try:
        produce(
            client,
            access._replace(password="wrong"),
            [("none", messages(name, ["wrong"], partitions=1))],
        )
    except AssertionError:
        compare(cluster.stored(name), sent, "after a wrong password")
    else:
        raise AssertionError("a wrong password is accepted")


def outlives_retention(client: Client, cluster: Cluster, name: str) -> None:
    """Its records stay when older ones of the same segment expire, are found by time, and expire
    when their own time has come."""
    witness = f"{name}-witness"
    for topic in (name, witness):
        cluster.create(topic, {"retention.ms": -1, **cluster.by_timestamps})
    old = cluster.write(messages(name, ["old"], age_ms=2 * HOUR_MS))
    sent = produce(
        client, cluster.access, [(each, messages(name, range(5))) for each in client.codecs]
    )
    check_stored(cluster, name, [*old, *sent])
    for topic in (name, witness):
        cluster.alter(topic, {"retention.ms": HOUR_MS})
    for _ in range(2):  # a whole check lies between the two
        cluster.write(messages(witness, ["old"], age_ms=2 * HOUR_MS))
        wait_for(lambda: not cluster.stored(witness), PATIENCE_S, "old records to expire")
    compare([m for m in cluster.stored(name) if m.key != b"old"], sent, "after retention")
    found = cluster.offset(name, 0, OffsetSpec.for_timestamp(now_ms() - HOUR_MS))
    assert found == 1, f"offset {found} is found by time, not 1"
    produce(client, cluster.access, [("none", messages(witness, ["own"]))])
    for topic in (name, witness):
        cluster.alter(topic, {"retention.ms": 1})

    def are_gone() -> bool:
        ends = [cluster.offset(witness, n, OffsetSpec.latest()) for n in range(PARTITIONS)]
        return ends == [3] * PARTITIONS and not cluster.stored(witness) + cluster.stored(name)

    wait_for(are_gone, PATIENCE_S, "its own records to expire")


def is_compacted(client: Client, cluster: Cluster, name: str) -> None:
    """Batches of every codec lose records and get delete horizons; the client reads the rest."""
    often = {"segment.ms": 1000, "min.cleanable.dirty.ratio": 0}
    cluster.create(name, {"cleanup.policy": "compact", **often})
    groups = in_all_codecs(client, name)
    for codec in client.codecs:
        groups.append((codec, messages(name, [f"{codec}-200-{n}" for n in range(0, 40, 3)])))
        groups.append((codec, messages(name, [f"{codec}-200-{n}" for n in (1, 3, 39)], None)))
    expected = latest(produce(client, cluster.access, groups))

    def rest() -> list[Message]:
        return [m for m in cluster.stored(name) if m.key != FILLER]

    def is_done() -> bool:
        cluster.write(messages(name, [FILLER]))  # Kafka only closes a segment at an append
        return len(rest()) <= len(expected)

    wait_for(is_done, PATIENCE_S, "a compaction")
    compare(rest(), expected, "after the compaction")
    check_read(client, cluster.access, name, expected)


CHECKS: dict[str, Callable[[Client, Cluster, str], None]] = {
    "produces": produces,
    "consumes in a group": consumes,
    **{mechanism: partial(authenticates, mechanism) for mechanism in MECHANISMS},
    "retention": outlives_retention,
    "compaction": is_compacted,
}
