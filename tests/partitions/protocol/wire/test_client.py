"""A client's side of a connection, without one."""

import struct
from random import Random

import pytest

from partitions.protocol import wire
from partitions.protocol.wire import ApiKey, MalformedFrame, WireClient

METADATA = wire.metadata
PRODUCE = wire.produce


def ask(client: WireClient) -> bytes:
    return client.ask(ApiKey.METADATA, 9, METADATA.MetadataRequest(topics=None))


def answer(number: int, node: int) -> bytes:
    body = METADATA.MetadataResponse(controller_id=node)
    return b"".join(wire.encode_response(ApiKey.METADATA, 9, number, body))


@pytest.mark.parametrize("size", [1, 3, 4, 30, 1000])
def test_answers_come_in_order_wherever_their_bytes_are_torn(size: int) -> None:
    client = WireClient("a")
    asked = [wire.decode_request(ask(client)[4:])[0].correlation_id for _ in range(3)]
    data = b"".join(answer(number, 10 + number) for number in asked)
    torn = [data[at : at + size] for at in range(0, len(data), size)]
    answers = [each for part in torn for each in client.receive(part)]
    assert [(number, body.controller_id) for number, body in answers] == [(1, 11), (2, 12), (3, 13)]


@pytest.mark.parametrize("seed", range(20))
def test_frames_are_whole_bytes_although_the_reader_reuses_its_buffer(seed: int) -> None:
    random, frames, found = Random(seed), wire.Frames(), []
    sent = [random.randbytes(random.choice((1, 4, 5, 300))) for _ in range(30)]
    data = b"".join(struct.pack(">i", len(each)) + each for each in sent)
    while data:
        buffer = bytearray(data[: random.choice((0, 1, 2, 7, 100, 700))])
        data = data[len(buffer) :]
        found += frames.cut(buffer)
        buffer.clear()
    assert found == sent and {type(each) for each in found} == {bytes}


def test_correlation_ids_wrap() -> None:
    client = WireClient("a")
    client.last_id = 2**31 - 2
    asked = [wire.decode_request(ask(client)[4:])[0].correlation_id for _ in range(2)]
    assert asked == [client.receive(answer(number, 1))[0][0] for number in asked] == [2**31 - 1, 1]


def test_nothing_answers_a_write_that_wants_no_answer() -> None:
    client = WireClient("a")
    client.ask(ApiKey.PRODUCE, 9, PRODUCE.ProduceRequest(acks=0, timeout=1, topic_data=[]))
    ask(client)
    ((number, _),) = client.receive(answer(2, 1))
    assert number == client.last_id == 2


@pytest.mark.parametrize(
    "garbage, complaint",
    [
        (answer(2, 1), "a response to request 2 instead of 1"),
        (answer(1, 1) * 2, "without a request"),
        (struct.pack(">ii5s", 9, 1, b"hello"), "metadata v9"),
        (struct.pack(">i", 101), "a frame of 101 bytes"),
        (struct.pack(">i", -1), "a frame of -1 bytes"),
        (struct.pack(">i", 0), "a frame of 0 bytes"),
        (b"HTTP/1.1 400 Bad Request", "a frame of 1213486160 bytes"),
    ],
)
def test_garbage_is_an_error(garbage: bytes, complaint: str) -> None:
    client = WireClient("a", answer_bytes_max=100)
    ask(client)
    with pytest.raises(MalformedFrame, match=complaint):
        client.receive(garbage)
