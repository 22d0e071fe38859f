"""Produce: valid batches under the settings of topics, and batches with one fault each.

Null records are not sent: Kafka never responds to them.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from partitions.protocol.records import (
    HEADER_BYTES,
    Codec,
    Record,
    build_batch,
    encode_batch,
    parse_header,
)
from partitions.protocol.records.header import APPEND_TIME, CONTROL, DELETE_HORIZON, TRANSACTIONAL
from partitions.protocol.records.record import encode_record
from partitions.protocol.records.validation import write_crc
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families import partitions
from tests.interop.comparison.families.partitions import OLD_CODECS, batch, produce, read_all
from tests.interop.comparison.run import Family

HOUR_MS = 3_600_000
COMPRESSION_TYPES = ("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd")


def valid(random: Random, client: Client) -> None:
    """Several topics and partitions in a request, with every codec."""
    configs = {
        "compression.type": random.choice(["producer", random.choice(COMPRESSION_TYPES)]),
        "message.timestamp.type": random.choice(["CreateTime", "LogAppendTime"]),
        "cleanup.policy": random.choice(["delete", "compact"]),
    }
    topics = [client.topic("a", 2, configs), client.topic("b")]
    places = [(topic, index) for topic in topics for index in range(topic.partitions)]
    for _ in range(4):
        batches = {
            place: batch(random, client, codec=random.choice(list(Codec)))
            for place in random.sample(places, random.randint(1, 3))
        }
        request = partitions.produce_request(batches, acks=random.choice([-1, 1]))
        client.call(ApiKey.PRODUCE, **request)
    for topic in topics:
        read_all(client, topic)


def unusual(random: Random, client: Client) -> None:
    topic, missing, data = client.topic(), partitions.missing(client), batch(random, client)
    request = partitions.produce_request
    one = request({(topic, 0): data})
    requests = {
        "no topics": request({}),
        "an unknown topic": request({(missing, 0): data, (topic, 0): data}),
        "an invalid name": request({(missing._replace(name="?"), 0): data}),
        "an unknown partition": request({(topic, 0): data, (topic, 1): data, (topic, -1): data}),
        "invalid acks": request(
            {(topic, 0): data, (missing, 0): data}, acks=random.choice([2, -2])
        ),
        "no time": {**one, "acks": 1, "timeout": random.choice([0, -1])},
        "a transactional id with a plain batch": {**one, "transactional_id": client.name("id")},
    }
    for when in random.sample(list(requests), 3):
        client.call(ApiKey.PRODUCE, when=when, **requests[when])
    internal = Topic("__consumer_offsets", bytes(16), 1)
    produce(client, internal, 0, data, client.version(ApiKey.PRODUCE, high=12))
    read_all(client, topic)


def twice(random: Random, client: Client) -> None:
    request = partitions.produce_request({(client.topic(), 0): batch(random, client)})
    request["topic_data"][0]["partition_data"] *= 2
    client.call(ApiKey.PRODUCE, when="a partition twice", **request)


def without_acks(random: Random, client: Client) -> None:
    """There is no response, and an error closes the connection."""
    topic = client.topic()
    for index in (0, 0, random.randrange(2)):
        request = partitions.produce_request({(topic, index): batch(random, client)}, acks=0)
        client.send(ApiKey.PRODUCE, client.version(ApiKey.PRODUCE), **request)
    produce(client, topic, 0, batch(random, client))
    read_all(client, topic)


def sizes(random: Random, client: Client) -> None:
    """Around `max.message.bytes`, and the minimum of replicas in sync."""
    data = batch(random, client, 5, codec=random.choice(OLD_CODECS))
    topic = client.topic(configs={"max.message.bytes": len(data) + random.choice([-1, 0, 1])})
    produce(client, topic, 0, data)
    topic = client.topic("few", configs={"min.insync.replicas": 2})
    produce(client, topic, 0, data, acks=random.choice([-1, 1]))


def timestamps(random: Random, client: Client) -> None:
    """Unset, old and future times, in a topic with or without limits for them."""
    configs = {
        "message.timestamp.type": random.choice(["CreateTime", "CreateTime", "LogAppendTime"]),
        "message.timestamp.before.max.ms": random.choice([2 * HOUR_MS, 2**63 - 1]),
        "message.timestamp.after.max.ms": random.choice([HOUR_MS, 2**63 - 1]),
        "retention.ms": -1,
    }
    topic = client.topic(configs=configs)
    now, has_times = client.past_ms, False
    for _ in range(3):
        times = [now, now + 1, now + 2, now - 5 * HOUR_MS, now + 5 * HOUR_MS, 0, -1]
        some = [random.choice(times) for _ in range(random.randint(1, 3))]
        body = bytearray()
        for delta, timestamp in enumerate(some):
            encode_record(body, Record(value=b"v"), delta, timestamp - some[0])
        header = parse_header(batch(random, client, len(some), codec=random.choice(OLD_CODECS)))
        largest = random.choice([max(some), max(some), -1, some[0]])
        header = header._replace(base_timestamp=some[0], max_timestamp=largest)
        answer = produce(client, topic, 0, encode_batch(header, body))
        has_times |= not answer.error_code and max(some) >= 0
    read_all(client, topic)
    partitions.list_offsets(client, topic, now + 1)
    if configs["message.timestamp.type"] == "LogAppendTime":
        return  # which batches have the same time is chance
    when = "" if has_times else "the largest timestamp, where no record has one"
    partitions.list_offsets(client, topic, -3, client.version(ApiKey.LIST_OFFSETS, 7), when=when)


def without_keys(random: Random, client: Client) -> None:
    topic = client.topic(configs={"cleanup.policy": random.choice(["compact", "compact,delete"])})
    for _ in range(3):
        some = [Record(key=random.choice([None, b"", b"k"])) for _ in range(random.randint(1, 4))]
        data = build_batch(some, base_timestamp=client.past_ms, codec=random.choice(OLD_CODECS))
        produce(client, topic, 0, data)
    read_all(client, topic)


Fault = Callable[[bytes, Codec], Any]
"""Makes a faulty batch with this codec of a valid one with three uncompressed records."""


def _header(attributes: int = 0, **fields: int) -> Fault:
    def fault(data: bytes, codec: Codec) -> Any:
        header = parse_header(data)._replace(attributes=codec | attributes, **fields)
        return encode_batch(header, data[HEADER_BYTES:])

    return fault


def _body(change: Callable[[bytes], bytes]) -> Fault:
    return lambda data, codec: _header()(data[:HEADER_BYTES] + change(data[HEADER_BYTES:]), codec)


def _bytes(change: Callable[[bytes], Any]) -> Fault:
    return lambda data, codec: change(bytes(_header()(data, codec)))


def _deltas(*deltas: int) -> Fault:
    body = bytearray()
    for delta in deltas:
        encode_record(body, Record(value=b"v"), delta, 0)
    return _body(lambda _: bytes(body))


def _claims(codec: int) -> Fault:
    def fault(data: bytes, _: Codec) -> Any:
        changed = bytearray(data)
        changed[22] = codec
        write_crc(changed)
        return changed

    return fault


FAULTS: dict[str, Fault] = {
    "no batch": _bytes(lambda _: b""),
    "two batches": _bytes(lambda data: data + data),
    "a batch that is cut off": _bytes(lambda data: data[:-1]),
    "a header that is cut off": _bytes(lambda data: data[:30]),
    "a few bytes after the batch": _bytes(lambda data: data + b"abc"),
    "a wrong CRC": _bytes(lambda data: data[:17] + bytes(4) + data[21:]),
    "a batch of length 0": _bytes(lambda data: data[:8] + bytes(4) + data[12:]),
    "magic 1": _bytes(lambda data: data[:16] + b"\1" + data[17:]),
    "magic 3": _bytes(lambda data: data[:16] + b"\3" + data[17:]),
    "a base offset": _header(base_offset=5),
    "a leader epoch": _header(leader_epoch=7),
    "a control batch": _header(CONTROL),
    "a batch with the broker's time": _header(APPEND_TIME),
    "a batch with a delete horizon": _header(DELETE_HORIZON),
    "unknown attributes": _header(0x100),
    "a transactional batch without a producer": _header(TRANSACTIONAL),
    "a sequence without a producer": _header(base_sequence=4, producer_epoch=2),
    "a producer without a sequence": _header(producer_id=1 << 40, producer_epoch=0),
    "a count of 0": _header(records_count=0, last_offset_delta=-1),
    "a count that differs from the offsets": _header(last_offset_delta=5),
    "fewer records than the count": _header(records_count=4, last_offset_delta=3),
    "more records than the count": _header(records_count=2, last_offset_delta=1),
    "a record that is cut off": _body(lambda body: body[:-1]),
    "bytes after the last record": _body(lambda body: body + b"\0"),
    "a record of negative length": _body(lambda body: b"\1" + body[1:]),
    "offsets of records that repeat": _deltas(0, 0, 0),
    "offsets of records with a gap": _deltas(0, 2, 3),
    "an unknown codec": _claims(6),
    "data that is not of its codec": _claims(Codec.GZIP),
}
STORED_DIFFERENTLY = {
    *("a few bytes after the batch", "a base offset", "a batch with a delete horizon"),
    *("unknown attributes", "offsets of records that repeat", "offsets of records with a gap"),
}


def faulty(random: Random, client: Client) -> None:
    topic = client.topic()
    produce(client, topic, 0, batch(random, client))
    for when in random.sample(list(FAULTS), 3):
        codec = random.choice([Codec.NONE, random.choice(OLD_CODECS)])
        data = FAULTS[when](bytes(batch(random, client, 3)), codec)
        produce(client, topic, 0, data, when=when)
        if when in STORED_DIFFERENTLY:
            return
    read_all(client, topic)


FAMILY = Family(
    "produce",
    [*(faulty,) * 6, *(valid, timestamps) * 2, unusual, twice, without_acks, sizes, without_keys],
    [ApiKey.PRODUCE],
    seeds=300,
)
