"""Batches, and the requests about a topic's partitions that several families send."""

from random import Random
from typing import Any

from partitions.protocol.records import Codec, Record, build_batch
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic

LATEST, EARLIEST = -1, -2
ZSTD_PRODUCE, ZSTD_FETCH = 7, 10
"""The first versions with zstd."""
OLD_CODECS = (Codec.NONE, Codec.GZIP, Codec.SNAPPY, Codec.LZ4)
MEBIBYTE = 1 << 20


def records(random: Random, client: Client, count: int = 0) -> list[Record]:
    """Records with keys, whose timestamps are in no order."""
    return [
        Record(
            timestamp=client.past_ms + random.randrange(20),
            key=random.randbytes(random.randrange(4)),
            value=random.choice([None, b"", random.randbytes(random.randrange(60))]),
            headers=random.choice([(), (), (("a", b"1"), ("a", None), ("", b""), ("é", b"x"))]),
        )
        for _ in range(count or random.randint(1, 4))
    ]


def batch(random: Random, client: Client, count: int = 0, **header: Any) -> bytearray:
    some = records(random, client, count)
    return build_batch(some, base_timestamp=some[0].timestamp, **header)


def missing(client: Client) -> Topic:
    """A topic that does not exist."""
    return Topic(client.name("missing"), b"no such topic id", 1)


def produce_request(batches: dict[tuple[Topic, int], Any], **fields: Any) -> dict[str, Any]:
    topics: dict[Topic, list[Any]] = {}
    for (topic, index), data in batches.items():
        topics.setdefault(topic, []).append({"index": index, "records": data})
    topic_data = [
        {"name": topic.name, "topic_id": topic.id, "partition_data": data}
        for topic, data in topics.items()
    ]
    return {"acks": -1, "timeout": 30_000, "topic_data": topic_data, **fields}


def produce(
    client: Client, topic: Topic, index: int, data: Any, version: int | None = None, **fields: Any
) -> Any:
    """The partition's part of the response."""
    request = produce_request({(topic, index): data}, **fields)
    return client.call(ApiKey.PRODUCE, version, **request).responses[0].partition_responses[0]


def fill(random: Random, client: Client, topic: Topic, codecs: Any = OLD_CODECS) -> list[int]:
    """Write some batches to each partition. Returns the end offsets."""
    ends = [0] * topic.partitions
    for index in range(topic.partitions):
        for _ in range(random.randrange(5)):
            count = random.randint(1, 4)
            data = batch(random, client, count, codec=random.choice(codecs))
            version = client.version(ApiKey.PRODUCE, ZSTD_PRODUCE if Codec.ZSTD in codecs else 0)
            produce(client, topic, index, data, version)
            ends[index] += count
    return ends


def wanted(topic: Topic, offsets: dict[int, int], **fields: Any) -> dict[str, Any]:
    """A topic of a Fetch request."""
    partitions = [
        {"partition": index, "fetch_offset": offset, "partition_max_bytes": MEBIBYTE, **fields}
        for index, offset in offsets.items()
    ]
    return {"topic": topic.name, "topic_id": topic.id, "partitions": partitions}


def read_all(client: Client, topic: Topic, **fields: Any) -> Any:
    topics = [wanted(topic, dict.fromkeys(range(topic.partitions), 0))]
    version = client.version(ApiKey.FETCH, ZSTD_FETCH)
    return client.call(ApiKey.FETCH, version, topics=topics, **fields)


def list_offsets(
    client: Client, topic: Topic, timestamp: int, version: int | None = None, **fields: Any
) -> Any:
    partitions = [{"partition_index": n, "timestamp": timestamp} for n in range(topic.partitions)]
    topics = [{"name": topic.name, "partitions": partitions}]
    fields = {"replica_id": -1, "timeout": 30_000, **fields}
    return client.call(ApiKey.LIST_OFFSETS, version, topics=topics, **fields)


def delete_records(client: Client, topic: Topic, offsets: dict[int, int], **fields: Any) -> Any:
    partitions = [{"partition_index": n, "offset": offset} for n, offset in offsets.items()]
    topics = [{"name": topic.name, "partitions": partitions}]
    return client.call(ApiKey.DELETE_RECORDS, topics=topics, timeout=30_000, **fields)


def describe_producers(client: Client, topic: Topic, **fields: Any) -> Any:
    topics = [{"name": topic.name, "partition_indexes": list(range(topic.partitions))}]
    return client.call(ApiKey.DESCRIBE_PRODUCERS, topics=topics, **fields)


def delete_topic(client: Client, topic: Topic) -> None:
    client.ask(ApiKey.DELETE_TOPICS, 5, topic_names=[topic.name], timeout=30_000)
    client.catch_up()
