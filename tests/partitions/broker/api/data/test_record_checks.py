"""Which batches have their records decoded, what is refused, and what is stored."""

import lz4.frame
import pytest

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.api.data import record_checks
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    crc_matches,
    encode_batch,
    iter_records,
    parse_header,
    write_crc,
)
from partitions.protocol.records.header import APPEND_TIME
from partitions.protocol.records.record import encode_record
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import produce

NOW = EPOCH_MS + 1000


def answer(data: bytes | bytearray, policy: str) -> tuple[int, str | None]:
    """The error of a Produce request."""
    services = FakeServices()
    replica = services.add_topic("t")[0]
    replica.config = topic_config({"cleanup.policy": policy}, BrokerLayers())
    body = Client(services).ask(0, 9, produce(("t", 0, bytes(data)), acks=1))
    (part,) = body.responses[0].partition_responses
    assert len(replica.batches) == (part.error_code == 0)
    return part.error_code, part.error_message


@pytest.mark.parametrize("codec", Codec)
def test_records_without_a_key_are_refused_if_the_topic_is_compacted(codec: Codec) -> None:
    data = build_batch([Record(key=b"k"), Record(value=b"v")], base_timestamp=5, codec=codec)
    assert answer(data, "delete")[0] == 0
    for policy in ("compact", "compact,delete"):
        code, text = answer(data, policy)
        assert code == ErrorCode.INVALID_RECORD
        assert "record 1 of the batch has no key" in str(text)
    keyed = build_batch([Record(key=b"k"), Record(key=b"", value=b"v")], base_timestamp=5)
    assert answer(keyed, "compact")[0] == 0


def test_a_count_that_lies_is_refused() -> None:
    header = parse_header(build_batch([Record(key=b"k")] * 2, base_timestamp=5))
    data = encode_batch(header, build_batch([Record(key=b"k")], base_timestamp=5)[61:])
    assert answer(data, "compact")[0] == ErrorCode.INVALID_RECORD


def timed(times, codec=Codec.NONE, *, keyless=(), offsets=None, **fields):
    """A batch with a record for each timestamp, and these fields in its header."""
    data = bytearray()
    for number, at in enumerate(times):
        record = Record(key=None if number in keyless else b"k", value=b"%d" % number)
        encode_record(data, record, offsets[number] if offsets else number, at - times[0])
    header = parse_header(build_batch([Record()] * len(times), base_timestamp=0, codec=codec))
    header = header._replace(base_timestamp=times[0], max_timestamp=max(times))
    return bytes(encode_batch(header._replace(**fields), data))


def send(*batches, validation=None, **settings):
    """(the partitions of the response, the stored batches)."""
    services = FakeServices()
    if validation is not None:
        services.settings.validates_records = validation == "records"
    replica = services.add_topic("t")[0]
    own = {name.replace("_", "."): str(value) for name, value in settings.items()}
    replica.config = topic_config(own, BrokerLayers())
    body = Client(services).ask(0, 9, produce(*[("t", 0, each) for each in batches], acks=1))
    stored = replica.batches
    assert all(crc_matches(data, parse_header(data)) for data in stored)
    return body.responses[0].partition_responses, stored


def refusal(part):
    return part.error_code, [each.batch_index for each in part.record_errors]


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("first", [NOW - 9, -1, -5000])
@pytest.mark.parametrize("claimed", [-1, -7000])
def test_an_unset_max_timestamp_is_taken_from_the_records(codec, first, claimed):
    times = [first, NOW - 2, NOW - 4]
    _, (stored,) = send(timed(times, codec, max_timestamp=claimed))
    assert parse_header(stored).max_timestamp == NOW - 2
    assert [record.timestamp for record in iter_records(stored)] == times


@pytest.mark.parametrize("times", [[-1], [-1, -1], [-9000, -8000]])
def test_records_without_a_time_or_before_1970_have_no_max_timestamp(times):
    _, (stored,) = send(timed(times))
    assert parse_header(stored).max_timestamp == -1


@pytest.mark.parametrize("claimed", [NOW - 9, NOW + 5])
def test_a_plausible_max_timestamp_is_corrected_only_with_validation_of_records(claimed):
    data = timed([NOW - 9, NOW], max_timestamp=claimed)
    assert parse_header(send(data, validation="header")[1][0]).max_timestamp == claimed
    assert parse_header(send(data, validation="records")[1][0]).max_timestamp == NOW


def test_a_client_cannot_claim_the_time_of_the_broker():
    data = timed([NOW - 9, NOW - 8], attributes=APPEND_TIME, max_timestamp=NOW)
    header = parse_header(send(data)[1][0])
    assert (header.append_time, header.max_timestamp) == (False, NOW - 8)
    (part,), _ = send(data, message_timestamp_type="LogAppendTime")
    assert refusal(part) == (ErrorCode.INVALID_TIMESTAMP, [0, 1])


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_record_errors_name_the_records(codec):
    late, compact = NOW + 2 * 3_600_000, {"cleanup_policy": "compact"}
    parts, stored = send(
        timed([NOW] * 6, codec, keyless=(1, 4)),
        timed([NOW, late, -1, late], codec),
        timed([NOW, late, NOW], codec, keyless=(2,)),
        timed([NOW], codec),
        **compact,
    )
    assert [refusal(part) for part in parts] == [
        (ErrorCode.INVALID_RECORD, [1, 4]),
        (ErrorCode.INVALID_TIMESTAMP, [1, 3]),
        (ErrorCode.INVALID_TIMESTAMP, [1, 2]),
        (0, []),
    ]
    assert len(stored) == 1
    for claimed in (late, -1):
        (part,), _ = send(timed([NOW, late], codec, max_timestamp=claimed))
        assert refusal(part) == (ErrorCode.INVALID_TIMESTAMP, [1])


def test_a_response_names_a_limited_number_of_records(monkeypatch):
    monkeypatch.setattr(record_checks, "NAMED_MAX", 5)
    data = timed([NOW] * 4, keyless=range(4))
    parts, _ = send(data, data, data, cleanup_policy="compact")
    assert [refusal(part)[1] for part in parts] == [[0, 1, 2, 3], [0], [0]]


def test_an_old_record_behind_the_first_is_found_only_with_validation_of_records():
    data, limit = timed([NOW, NOW - 5000, NOW]), {"message_timestamp_before_max_ms": 1000}
    assert refusal(send(data, validation="header", **limit)[0][0]) == (0, [])
    (part,), _ = send(data, validation="records", **limit)
    assert refusal(part) == (ErrorCode.INVALID_TIMESTAMP, [1])


@pytest.mark.parametrize("codec", Codec)
def test_broken_records_are_refused_with_validation_of_records(codec):
    data = bytes(encode_batch(parse_header(timed([NOW], codec)), b"\x7f" * 20))
    assert send(data, validation="header")[0][0].error_code == 0
    (part,), stored = send(data)
    assert (part.error_code, stored) == (ErrorCode.INVALID_RECORD, [])
    assert "record 0 of the batch is malformed" in part.error_message


def test_mutant_that_trusts_the_header(monkeypatch):
    monkeypatch.setattr(record_checks.RecordChecks, "check", lambda self, *batch: batch[:2])
    with pytest.raises(AssertionError):
        test_broken_records_are_refused_with_validation_of_records(Codec.NONE)


def test_linked_lz4_blocks_are_refused_with_validation_of_records():
    plain = build_batch([Record(value=bytes(100_000))], base_timestamp=NOW)
    data = plain[:61] + lz4.frame.compress(plain[61:], block_linked=True)
    data[8:12], data[22] = (len(data) - 12).to_bytes(4), Codec.LZ4
    write_crc(data)
    (part,), _ = send(bytes(data), validation="records")
    assert part.error_code == ErrorCode.INVALID_RECORD and "linked" in part.error_message


@pytest.mark.parametrize("codec", Codec)
def test_wrong_offset_deltas_are_corrected_with_validation_of_records(codec):
    _, (stored,) = send(timed([NOW] * 3, codec, offsets=[0, 0, 700]), validation="records")
    found = [(record.offset, record.value) for record in iter_records(stored)]
    assert found == [(0, b"0"), (1, b"1"), (2, b"2")]
