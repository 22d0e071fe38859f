"""The relay between a client and a broker, both played by the test."""

from typing import Any

import pytest

from jepsen.links.kafka_relay import KafkaRelay, RequestFaults
from jepsen.links.relay import CLOSED, RelayedChunk
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey, WireClient

P, M = wire.produce, wire.metadata
METADATA = M.MetadataRequest(topics=None)


def write(sequence: int = -1, acks: int = -1) -> Any:
    """A batch with one record. With a sequence, its producer is idempotent."""
    producer = 7 if sequence >= 0 else -1
    batch = build_batch(
        [Record(value=b"x")], base_timestamp=1, producer_id=producer, base_sequence=sequence
    )
    part = P.PartitionProduceData(index=0, records=bytes(batch))
    topic = P.TopicProduceData(name="orders", partition_data=[part])
    return P.ProduceRequest(acks=acks, timeout=1000, topic_data=[topic])


class Connection:
    """The client's requests and responses, and what the broker received."""

    def __init__(self, request_faults: RequestFaults) -> None:
        self.relay = KafkaRelay(request_faults)
        self.client = WireClient("test")
        self.arrived: list[tuple[ApiKey, int]] = []
        """The requests at the broker: API and correlation id."""
        self.delays: list[float] = []
        self.answers: list[int] = []
        """The error codes at the client, 0 for none."""
        self.is_closed = False

    def ask(self, key: ApiKey, body: Any) -> None:
        self._pass(self.relay.from_client(self.client.ask(key, 9, body)))

    def answer(self) -> None:
        """The broker responds to the oldest request, with success."""
        key, number = self.arrived.pop(0)
        body = M.MetadataResponse() if key == ApiKey.METADATA else P.ProduceResponse()
        self._pass(self.relay.from_server(b"".join(wire.encode_response(key, 9, number, body))))

    def _pass(self, passed: Any) -> None:
        for each in passed:
            if each == CLOSED:
                self.is_closed = True
            elif each.to_client:
                self.answers += [_error(body) for _, body in self.client.receive(each.data)]
            else:
                header, _ = wire.decode_request(each.data[4:])
                self.arrived.append((ApiKey(header.api_key), header.correlation_id))
                self.delays.append(each.after_s)


def _error(body: Any) -> int:
    responses = getattr(body, "responses", ())
    return int(responses[0].partition_responses[0].error_code) if responses else 0


@pytest.fixture
def request_faults() -> RequestFaults:
    return RequestFaults()


@pytest.fixture
def connection(request_faults: RequestFaults) -> Connection:
    return Connection(request_faults)


def test_everything_passes_as_it_is_and_is_counted(request_faults: RequestFaults) -> None:
    relay, client = KafkaRelay(request_faults), WireClient("test")
    data = client.ask(ApiKey.METADATA, 9, METADATA) + client.ask(ApiKey.PRODUCE, 9, write())
    passed = [each for at in range(len(data)) for each in relay.from_client(data[at : at + 1])]
    assert b"".join(each.data for each in passed) == data
    answer = b"".join(wire.encode_response(ApiKey.METADATA, 9, 1, M.MetadataResponse()))
    assert list(relay.from_server(answer)) == [RelayedChunk(answer, to_client=True)]
    assert request_faults.seen == {ApiKey.METADATA: 1, ApiKey.PRODUCE: 1}


def test_a_failed_request_is_answered_after_those_before_it(
    request_faults: RequestFaults, connection: Connection
) -> None:
    request_faults.fail_next(ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS)
    connection.ask(ApiKey.METADATA, METADATA)
    connection.ask(ApiKey.PRODUCE, write())
    connection.ask(ApiKey.PRODUCE, write())
    assert (connection.arrived, connection.answers) == (
        [(ApiKey.METADATA, 1), (ApiKey.PRODUCE, 3)],
        [],
    )
    connection.answer()
    assert connection.answers == [0, ErrorCode.NOT_ENOUGH_REPLICAS]
    connection.answer()
    assert connection.answers == [0, ErrorCode.NOT_ENOUGH_REPLICAS, 0]


def test_a_broker_did_what_its_client_never_hears_of(
    request_faults: RequestFaults, connection: Connection
) -> None:
    request_faults.lose_next(ApiKey.PRODUCE)
    connection.ask(ApiKey.PRODUCE, write())
    assert connection.arrived == [(ApiKey.PRODUCE, 1)]
    connection.answer()
    assert (connection.answers, connection.is_closed) == ([], True)
    other = Connection(request_faults)
    other.ask(ApiKey.PRODUCE, write())
    other.answer()
    assert (other.answers, other.is_closed) == ([0], False)


def test_some_apis_are_slow(request_faults: RequestFaults, connection: Connection) -> None:
    request_faults.delay([ApiKey.PRODUCE], 0.5)
    connection.ask(ApiKey.METADATA, METADATA)
    connection.ask(ApiKey.PRODUCE, write())
    request_faults.heal()
    connection.ask(ApiKey.PRODUCE, write())
    assert connection.delays == [0.0, 0.5, 0.0]


def test_writes_behind_a_refused_one_wait_until_it_has_come_again(
    request_faults: RequestFaults, connection: Connection
) -> None:
    """Like a broker, because accepting the second batch would make it refuse the first one."""
    request_faults.fail_next(ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS)
    for sequence in (0, 1, 2):
        connection.ask(ApiKey.PRODUCE, write(sequence))
    assert connection.answers == [ErrorCode.NOT_ENOUGH_REPLICAS] * 3
    for sequence in (0, 1, 2):
        connection.ask(ApiKey.PRODUCE, write(sequence))
    assert [number for _, number in connection.arrived] == [4, 5, 6]


def test_a_write_that_wants_no_answer(
    request_faults: RequestFaults, connection: Connection
) -> None:
    connection.ask(ApiKey.PRODUCE, write(acks=0))
    connection.ask(ApiKey.METADATA, METADATA)
    connection.arrived.pop(0)
    connection.answer()
    assert (connection.answers, connection.is_closed) == ([0], False)
    request_faults.fail_next(ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS)
    connection.ask(ApiKey.PRODUCE, write(acks=0))
    assert connection.is_closed


@pytest.mark.parametrize("garbage", [b"GET / HTTP/1.1\r\n\r\n", bytes(8), b"\0\0\0\1\0"])
def test_garbage_ends_the_connection(request_faults: RequestFaults, garbage: bytes) -> None:
    assert list(KafkaRelay(request_faults).from_client(garbage)) == [CLOSED]
    assert list(KafkaRelay(request_faults).from_server(garbage)) == [CLOSED]


def test_an_api_whose_answers_are_not_known_cannot_fail(request_faults: RequestFaults) -> None:
    with pytest.raises(ValueError, match="VOTE cannot fail"):
        request_faults.fail_next(ApiKey.VOTE, ErrorCode.UNKNOWN_SERVER_ERROR)
