"""Clients read what the broker writes itself: `make interop ONLY=codecs`.

Each place that writes batches fills a topic for each codec, with small and large batches. Then all
clients read these at the same time, and one more record when they have reached the end.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import NamedTuple

from confluent_kafka.admin import ResourceType

from jepsen.systems import kafka_jars as jars
from jepsen.systems.quorate import Quorate
from partitions.clients.kafka import Client as OwnClient
from partitions.clients.kafka import TopicPartition, imports, sockets
from partitions.clients.tools.addresses import parse_addresses
from partitions.protocol.records import (
    HEADER_BYTES,
    Codec,
    Record,
    build_batch,
    decompress,
    parse_header,
)
from tests.interop.old_clients import checks
from tests.interop.old_clients.checks import LARGE_BYTES, latest
from tests.interop.old_clients.clients import CODECS, Client
from tests.interop.old_clients.cluster import Cluster, now_ms, running, send
from tests.interop.old_clients.processes import PATIENCE_S, Member, Message, compare, member
from tests.interop.old_clients.rows import attempt
from tests.interop.results import Result
from tests.kits.live.waiting import wait_for

COMPACT = {"cleanup.policy": "compact"}
BLOCK_BYTES = 64 * 1024
MARKERS = (b"\0\0\0\0", b"\0\0\0\1")
"""Their keys."""
messages = partial(checks.messages, partitions=1)


def compact(cluster: Cluster, topic: str, is_done: Callable[[], object]) -> None:
    """Request compactions until they have done what is wanted."""

    def request() -> object:
        cluster.alter(topic, {"compaction.requested.ms": now_ms()})
        return is_done()

    wait_for(request, PATIENCE_S, f"the compaction of {topic}")


def check_batches(cluster: Cluster, topic: str, codec: str) -> None:
    """The topic must have what the test is about: small and large batches in the codec."""
    sizes = [
        len(decompress(header.codec, batch[HEADER_BYTES:]))
        for batch in cluster.batches(topic, 0)
        if (header := parse_header(batch)).codec == Codec[codec.upper()]
    ]
    assert sizes, f"{topic} has no batch with {codec}"
    assert min(sizes) < BLOCK_BYTES < max(sizes), f"{topic} has batches of {sizes} bytes"


def recompressed(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    wanted = "uncompressed" if codec == "none" else codec
    cluster.create(topic, {"compression.type": wanted}, 1)
    groups = [messages(topic, "a"), messages(topic, range(2000)), messages(topic, "b", LARGE_BYTES)]
    other = "gzip" if codec == "none" else "none"
    written = [m for group in groups for m in cluster.write(group, other)]
    check_batches(cluster, topic, codec)
    return written


def compacted(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    """Batches lose their first and last records, and some get the most distant delete horizon."""
    cluster.create(topic, {**COMPACT, "delete.retention.ms": 2**63 - 1}, 1)
    written = []
    for count in (3, 500, 4000):
        for last in ([], messages(topic, [f"deleted-{count}"], None)):
            keys = ["again", *[f"{count}-{len(last)}-{n}" for n in range(count)]]
            group = [*messages(topic, keys), *last, *messages(topic, ["once more"])]
            written += cluster.write(group, codec)
    expected = latest([*written, *cluster.write(messages(topic, ["again", "once more"]))])
    compact(cluster, topic, lambda: len(cluster.stored(topic)) == len(expected))
    check_batches(cluster, topic, codec)
    return expected


def emptied(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    """The last batch has no records any more."""
    cluster.create(topic, {**COMPACT, "delete.retention.ms": 0}, 1)
    kept = cluster.write(messages(topic, ["kept"]), codec)
    cluster.write(messages(topic, range(50), None), codec)
    compact(cluster, topic, partial(_ends_empty, cluster, topic))
    return kept


def _ends_empty(cluster: Cluster, topic: str) -> bool:
    """A marker without a producer is sent in place of an empty batch."""
    last = parse_header(cluster.batches(topic, 0)[-1])
    return not last.records_count or (last.control and last.producer_id < 0)


def marked(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    """Markers as they were written, with a delete horizon, or without their record."""
    keep_ms = 0 if CODECS.index(codec) % 2 else 86_400_000
    cluster.create(topic, {**COMPACT, "delete.retention.ms": keep_ms}, 1)
    producer = cluster.producer(codec, {"transactional.id": topic})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    committed = send(producer, messages(topic, range(500)))
    producer.commit_transaction(PATIENCE_S)
    producer.begin_transaction()
    send(producer, messages(topic, range(5)))
    producer.abort_transaction(PATIENCE_S)
    compact(cluster, topic, lambda: cluster.stored(topic) == committed)
    if not keep_ms:
        compact(cluster, topic, partial(_ends_empty, cluster, topic))
    return committed


def imported(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    """The first offset is high, and there are gaps in batches, between them and at the end."""
    cluster.create(topic, {imports.SOURCE: "a test", "segment.bytes": 1024}, 1)
    start, time = 5 * 10**9, now_ms()
    layout = ((3, 5, 9), (10,), (12, 13), (2**32, 2**32 + 1))
    written = [
        [Message(topic, 0, start + n, time, b"%d" % n, checks.value(600, n % 7)) for n in numbers]
        for numbers in layout
    ]
    data = b"".join(
        build_batch(
            [Record(*each[2:]) for each in group],
            base_timestamp=time,
            base_offset=group[0].offset,
            codec=Codec[codec.upper()],
        )
        for group in written
    )
    pieces = {TopicPartition(topic, 0): imports.ImportPiece(0, data, start + 2**32 + 1000, start)}
    addresses = parse_addresses(cluster.access.brokers, 9092)
    with closing(OwnClient(sockets.Sockets("interop"), addresses)) as client:
        (filled,) = sockets.run(imports.append(client, pieces)).values()
        assert isinstance(filled, imports.Filled), filled
        sockets.run(imports.open_topics(client, [topic]))
    return [each for group in written for each in group]


def dead_letters(cluster: Cluster, topic: str, codec: str) -> list[Message]:
    """Their timestamps are the broker's."""
    source = topic.removeprefix("dlq.")
    cluster.create(source, partitions=1)
    wanted = "uncompressed" if codec == "none" else codec
    settings = {"errors.deadletterqueue.group.enable": "true", "compression.type": wanted}
    cluster.create(topic, settings, 1)
    group = {
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": topic,
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    cluster.alter(source, group, ResourceType.GROUP)
    text = [(b"small", b"x"), (b"large", checks.value(LARGE_BYTES, 1).hex().encode())]
    cluster.write([Message(source, 0, -1, now_ms(), *each) for each in text])
    arguments = f"--topic {source} --group {source} --max-messages 2 --timeout-ms 60000 --reject"
    servers = ["--bootstrap-server", cluster.access.brokers]
    jars.run("consumer.ConsoleShareConsumer", [*servers, *arguments.split()])
    wait_for(lambda: len(cluster.stored(topic)) == len(text), PATIENCE_S, "the dead letters")
    stored = cluster.stored(topic)
    assert [m[4:] for m in stored] == text, stored
    check_batches(cluster, topic, codec)
    return stored


class Place(NamedTuple):
    """What makes the broker write batches."""

    prefix: str
    fill: Callable[[Cluster, str, str], list[Message]]
    """Creates a topic for a codec, and returns its records."""


PLACES = {
    "compression.type": Place("recompressed", recompressed),
    "compacted batches": Place("compacted", compacted),
    "empty batches": Place("emptied", emptied),
    "markers": Place("marked", marked),
    "gaps": Place("imported", imported),
    "dead letters": Place("dlq.failed", dead_letters),
}
COORDINATORS = "coordinators' records"
INTERNAL = ("__consumer_offsets", "__transaction_state", "__share_group_state")


def names(client: Client) -> dict[str, str]:
    """The place of each row."""
    return {f"codecs: {client.name}: {place}": place for place in (*PLACES, COORDINATORS)}


def read_topics(cluster: Cluster, place: str, clients: Sequence[Client]) -> list[Result]:
    prefix, fill = PLACES[place]
    topics = {codec: f"{prefix}-{codec}" for codec in CODECS}
    content = {codec: fill(cluster, topic, codec) for codec, topic in topics.items()}

    def of(client: Client) -> list[Message]:
        return [m for codec in client.codecs for m in content[codec]]

    def finish(client: Client, consumer: Member) -> None:
        consumer.wait_for(of(client))
        found = [m for m in consumer.leave() if not (client.shows_markers and m.key in MARKERS)]
        compare(found, of(client), "read")

    with ExitStack() as stack:
        consumers = [
            stack.enter_context(
                member(each, cluster.access, f"{prefix} {each.name}", *map(topics.get, each.codecs))
            )
            for each in clients
        ]
        pairs = list(zip(clients, consumers, strict=True))
        waited = [attempt(partial(consumer.wait_for, of(client))) for client, consumer in pairs]
        for codec, topic in topics.items():
            content[codec] += cluster.write(messages(topic, ["last"]))
        return [
            before if before.output else attempt(partial(finish, *pair))
            for before, pair in zip(waited, pairs, strict=True)
        ]


def read_internal_topics(cluster: Cluster, clients: Sequence[Client]) -> list[Result]:
    """They are not compressed, and grow while they are read."""
    dead_letters(cluster, "dlq.coordinated", "none")
    marked(cluster, "coordinated-transactions", "none")
    expected = [m for topic in INTERNAL for m in cluster.stored(topic)]
    assert {m.topic for m in expected} == {*INTERNAL}

    def read(client: Client) -> None:
        ends = {m[:2]: m.offset for m in expected}
        with member(client, cluster.access, f"internal {client.name}", *INTERNAL) as consumer:
            consumer.wait_for(expected)
            found = [m for m in consumer.leave() if m.offset <= ends.get(m[:2], -1)]
        compare(found, expected, "read")

    return [attempt(partial(read, each)) for each in clients]


def run(only: str, clients: Sequence[Client]) -> Iterator[tuple[str, list[Result]]]:
    """Each client and place, and what became of it on quorate."""
    rows = [(c, name, place) for c in clients for name, place in names(c).items() if only in name]
    if not rows:
        return
    with running(Quorate) as cluster:
        for place in dict.fromkeys(place for _, _, place in rows):
            readers = {name: client for client, name, own in rows if own == place}
            results: list[Result] = []
            prepared = attempt(partial(_read, cluster, place, [*readers.values()], results))
            for name, result in zip(readers, results or [prepared] * len(readers), strict=True):
                yield name, [result]


def _read(cluster: Cluster, place: str, clients: list[Client], results: list[Result]) -> None:
    if place == COORDINATORS:
        results += read_internal_topics(cluster, clients)
    else:
        results += read_topics(cluster, place, clients)
