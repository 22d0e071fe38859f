"""Requests that are too much work for one step are checked in several, and keep their order."""

import pytest

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.api.data import record_checks
from partitions.broker.api.data.record_checks import LargeBatch
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record, build_batch, encode_batch, parse_header
from partitions.protocol.records.scan import SCANNED_BYTES_MAX
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import produce

STEP = 100


@pytest.fixture
def small_steps(monkeypatch):
    monkeypatch.setattr(record_checks, "STEP_WORK", STEP)


def batch(count, codec=Codec.ZSTD, **record):
    return bytes(build_batch([Record(**record)] * count, base_timestamp=5, codec=codec))


def cut_short(count):
    plain = batch(count, Codec.NONE, value=b"value")
    return bytes(encode_batch(parse_header(plain), plain[61:-3]))


class Broker:
    def __init__(self, configs=None):
        self.services = FakeServices()
        (self.replica,) = self.services.add_topic("t")
        self.replica.config = topic_config(configs or {}, BrokerLayers())
        self.client = Client(self.services)

    def send(self, *batches, acks=1, client=None):
        (client or self.client).send(0, 9, produce(*[("t", 0, one) for one in batches], acks=acks))

    def codes(self):
        """Let the steps run, and return the error codes of all responses."""
        self.services.reactor.advance(1)
        self.client._go_on()  # as a host does when it is woken, also without a response
        topics = [topic for _, body in self.client.receive() for topic in body.responses]
        return [part.error_code for topic in topics for part in topic.partition_responses]

    @property
    def stored(self):
        return [parse_header(each).records_count for each in self.replica.batches]


def test_large_batches_are_taken_at_their_real_size():
    broker, many = Broker(), record_checks.RECORDS_MAX + 1
    broker.send(batch(many), batch(2, value=bytes(SCANNED_BYTES_MAX)))
    assert broker.stored == []
    assert (broker.codes(), broker.stored) == ([0, 0], [many, 2])


@pytest.mark.usefixtures("small_steps")
@pytest.mark.parametrize("acks", [0, 1])
def test_later_batches_and_requests_wait_but_other_connections_do_not(acks):
    broker = Broker()
    broker.send(batch(60), batch(61), batch(62), batch(500), batch(1), acks=acks)
    broker.send(batch(2))
    broker.send(batch(3), client=Client(broker.services, connection_id=2))
    assert broker.stored == [60, 61, 3]
    assert not broker.client.wakes
    assert broker.codes() == [0] * (6 if acks else 1)
    assert broker.client.wakes
    assert broker.stored == [60, 61, 3, 62, 500, 1, 2]


@pytest.mark.usefixtures("small_steps")
def test_one_record_with_many_headers_takes_steps_too():
    broker = Broker()
    broker.send(batch(1, headers=(("", None),) * 20 * STEP))
    assert broker.stored == []
    assert (broker.codes(), broker.stored) == ([0], [1])


@pytest.mark.usefixtures("small_steps")
def test_a_large_batch_is_refused_like_a_small_one():
    broker = Broker()
    broker.send(cut_short(500), batch(501))
    assert (broker.codes(), broker.stored) == ([ErrorCode.INVALID_RECORD, 0], [501])
    compacted = Broker({"cleanup.policy": "compact"})
    compacted.send(batch(500), batch(501, key=b"k"))
    assert (compacted.codes(), compacted.stored) == ([ErrorCode.INVALID_RECORD, 0], [501])


@pytest.mark.usefixtures("small_steps")
def test_a_refusal_closes_the_connection_of_a_producer_without_acks():
    broker = Broker()
    broker.send(cut_short(500), acks=0)
    assert (broker.codes(), broker.stored, broker.client.log.errors) == ([], [], [])
    assert "acks=0 was refused" in broker.client.session.close_reason


@pytest.mark.usefixtures("small_steps")
def test_the_decompressed_size_is_limited(monkeypatch):
    monkeypatch.setattr(record_checks, "LARGE_BYTES_MAX", 10_000)
    broker = Broker({"max.message.bytes": "5000"})
    broker.send(batch(200, value=bytes(50)), batch(200, value=bytes(30)))
    assert broker.codes() == [ErrorCode.MESSAGE_TOO_LARGE, 0]


@pytest.mark.usefixtures("small_steps")
def test_a_decompressed_batch_takes_at_most_half_of_the_memory_limit():
    broker = Broker()
    broker.services.for_data.deferred_batches._memory_bytes = 20_000
    broker.send(batch(200, value=bytes(50)), batch(200, value=bytes(30)))
    assert broker.codes() == [ErrorCode.MESSAGE_TOO_LARGE, 0]


@pytest.mark.usefixtures("small_steps")
def test_one_large_batch_is_in_memory_at_a_time_and_a_closed_connection_frees_it(monkeypatch):
    broker, order, step = Broker(), [], LargeBatch.step
    clients = [Client(broker.services, connection_id=number) for number in (2, 3, 4)]

    def noted(self):
        order.append(self._header.records_count)
        if order == [300]:
            clients[0].session.close()
        step(self)

    monkeypatch.setattr(LargeBatch, "step", noted)
    for count, client in zip((300, 400, 200), clients, strict=True):
        broker.send(batch(count), client=client)
    broker.codes()
    assert (order, broker.stored) == ([300, 400, 400, 400, 400, 200, 200], [400, 200])


@pytest.mark.usefixtures("small_steps")
def test_what_is_not_checked_at_the_timeout_is_not_stored(monkeypatch):
    broker, ends = Broker(), []
    reactor = broker.services.reactor
    monkeypatch.setattr(reactor, "offload_read", lambda job, done: ends.append(done))
    broker.send(batch(500), batch(1))
    reactor.advance(200_000_000)
    ends.pop()(None)
    assert (broker.codes(), broker.stored) == ([ErrorCode.REQUEST_TIMED_OUT] * 2, [])


def test_a_topic_that_validates_schemas_limits_the_records_of_a_batch(monkeypatch):
    monkeypatch.setattr(record_checks, "RECORDS_MAX", 10)
    broker = Broker({"confluent.value.schema.validation": "true"})
    broker.send(batch(11), batch(10))
    assert broker.codes() == [ErrorCode.MESSAGE_TOO_LARGE, 0]


@pytest.mark.parametrize("size", [2 * record_checks.LOOP_BYTES_MAX, SCANNED_BYTES_MAX + 1])
@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.LZ4, Codec.ZSTD])
def test_a_slow_batch_is_decompressed_once_and_not_on_the_event_loop(monkeypatch, codec, size):
    broker, calls, decompress = Broker(), [], record_checks.decompress
    monkeypatch.setattr(record_checks, "decompress", lambda *a: calls.append(1) or decompress(*a))
    broker.send(batch(1, codec, value=bytes(size)))
    assert (calls, broker.stored) == ([], [])
    assert (broker.codes(), calls, broker.stored) == ([0], [1], [1])
