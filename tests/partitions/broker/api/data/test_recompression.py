"""`compression.type` of a topic: what is stored is in its codec, and says the same."""

import random
from typing import Any

import pytest

from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config
from partitions.broker.api.data import produce as produce_module
from partitions.broker.api.data.recompression import EXPANDED_BYTES_MAX
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    iter_records,
    parse_header,
    write_crc,
)
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.requests import produce

WORDS = [f"word-{number}".encode() for number in range(500)]
RECORDS = [
    Record(n, 1000 + n, b"key", b" ".join(random.Random(n).choices(WORDS, k=50)), ())
    for n in range(100)
]
CODECS = {
    "uncompressed": Codec.NONE,
    "gzip": Codec.GZIP,
    "snappy": Codec.SNAPPY,
    "lz4": Codec.LZ4,
    "zstd": Codec.ZSTD,
}


def config(**settings: str) -> TopicConfig:
    named = {name.replace("_", "."): value for name, value in settings.items()}
    return topic_config(named, BrokerLayers())


def stored(wanted: TopicConfig, data: bytes) -> tuple[FakeReplica, Any]:
    """The replica, and what the producer was told."""
    services = FakeServices()
    replica = services.add_topic("t")[0]
    replica.config = wanted
    client = Client(services)
    client.send(0, 9, produce(("t", 0, data), acks=1))
    services.reactor.advance(1)  # A large batch is checked in steps.
    ((_, body),) = client.receive()
    return replica, body.responses[0].partition_responses[0]


@pytest.mark.parametrize("wanted", CODECS)
@pytest.mark.parametrize("sent", CODECS.values())
def test_batches_are_stored_in_the_topics_codec(wanted: str, sent: Codec) -> None:
    options: dict[str, Any] = {"producer_id": 7, "producer_epoch": 1, "base_sequence": 0}
    data = bytes(build_batch(RECORDS, base_timestamp=1000, codec=sent, **options))
    replica, answer = stored(config(compression_type=wanted), data)
    assert answer.error_code == 0
    (batch,) = replica.batches
    before, header = parse_header(data), parse_header(batch)
    assert header.codec == CODECS[wanted]
    assert list(iter_records(batch)) == RECORDS
    changed = {"length", "leader_epoch", "crc", "attributes"}
    assert {
        name for name in header._fields if getattr(before, name) != getattr(header, name)
    } <= changed
    if sent == CODECS[wanted]:
        assert before.crc == header.crc, "it was left alone"


def test_levels_are_followed() -> None:
    data = bytes(build_batch(RECORDS, base_timestamp=1000))

    def size(codec: str, level: str) -> int:
        levels = {"compression_type": codec, f"compression_{codec}_level": level}
        return len(stored(config(**levels), data)[0].batches[0])

    assert size("gzip", "9") == size("gzip", "6") < size("gzip", "1")
    assert size("zstd", "22") == size("zstd", "9") < size("zstd", "-100")
    assert size("lz4", "17") == size("lz4", "6") < size("lz4", "9"), "9 is the fast way"


def test_what_would_take_long_stays_as_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    record = Record(0, 1000, None, bytes(EXPANDED_BYTES_MAX), ())
    large = bytes(build_batch([record], base_timestamp=1000, codec=Codec.ZSTD))
    small = bytes(build_batch(RECORDS, base_timestamp=1000, codec=Codec.ZSTD))
    assert codec_of(large) == Codec.ZSTD
    assert codec_of(small) == Codec.GZIP
    monkeypatch.setattr(produce_module, "RECOMPRESSION_US", 0)
    assert codec_of(small) == Codec.ZSTD, "other batches of the request have used up the time"


def codec_of(data: bytes) -> int:
    """Of the stored batch, in a topic for gzip."""
    replica, answer = stored(config(compression_type="gzip"), data)
    assert answer.error_code == 0
    return parse_header(replica.batches[0]).codec


def test_a_batch_that_is_too_large_once_expanded_is_refused() -> None:
    record = Record(0, 1000, None, bytes(100_000), ())
    data = bytes(build_batch([record], base_timestamp=1000, codec=Codec.ZSTD))
    small = config(compression_type="uncompressed", max_message_bytes="50000")
    replica, answer = stored(small, data)
    assert answer.error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert not replica.batches


def test_what_cannot_be_expanded_is_refused() -> None:
    data = build_batch(RECORDS, base_timestamp=1000)
    data[22] |= Codec.ZSTD
    write_crc(data)
    replica, answer = stored(config(compression_type="gzip"), bytes(data))
    assert answer.error_code == ErrorCode.CORRUPT_MESSAGE
    assert not replica.batches
