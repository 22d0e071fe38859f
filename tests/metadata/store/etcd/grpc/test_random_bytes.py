"""Any division of the stream gives the same calls, and any damage at most ends the connection."""

from itertools import chain
from random import Random

import pytest

from metadata.store.etcd.grpc.frames import (
    FRAME_BYTES_MAX,
    INITIAL_WINDOW_SIZE,
    PING,
    frame,
    settings,
    window_update,
)
from metadata.store.etcd.messages import PutRequest, PutResponse, WatchRequest, WatchResponse
from tests.kits.store.grpc_client import PUT, START, WATCH, GrpcClient, Started, data, headers


def reply(started: Started) -> None:
    """Answer, for some requests with more than the client's window allows."""
    if started.path == PUT:
        started.call.reply(PutResponse(prev_kv={"value": started.request.value * 3}))
    else:
        started.call.on_last_request = started.call.end
        started.call.send(WatchResponse(watch_id=len(started.request.create_request.key)))


def random_session(random: Random, sizes: list[int]) -> bytes:
    """What a client sends: calls that overlap, and other frames between theirs."""
    sent, calls = [START], []
    for stream in range(1, 2 * random.randint(2, 12), 2):
        value = random.randbytes(random.choice(sizes))
        if random.random() < 0.5:
            calls.append([headers(stream), data(stream, PutRequest(value=value), last=True)])
        else:
            watch = data(stream, WatchRequest(create_request={"key": value}))
            calls.append([headers(stream, WATCH), watch, watch, data(stream, last=True)])
        sent.append(calls[-1].pop(0))
        for _ in range(random.randrange(4)):
            if call := random.choice(calls):
                sent.append(call.pop(0))
        if random.random() < 0.3:
            sent.append(frame(PING, 0, 0, bytes(8)))
    return b"".join([*sent, *chain.from_iterable(calls)])


def send_in_parts(client: GrpcClient, random: Random, sent: bytes) -> None:
    """Deliver bytes in reads of random sizes."""
    while sent:
        size = random.choice([1, 10, 100, 10_000])
        client.send(sent[:size])
        sent = sent[size:]


@pytest.mark.parametrize("seed", range(20))
def test_any_division_gives_the_same_calls(seed: int) -> None:
    random = Random(seed)
    sent = random_session(random, [0, 10, 1000, 40_000])
    whole, divided = GrpcClient(reply), GrpcClient(reply)
    whole.send(sent)
    send_in_parts(divided, random, sent)
    for client in (whole, divided):
        client.send(settings({INITIAL_WINDOW_SIZE: 10**8}) + window_update(0, 10**8))
    assert [each.request for each in whole.started] == [each.request for each in divided.started]
    answers = [whole.answer(stream) for stream in range(1, 25, 2)]
    assert answers == [divided.answer(stream) for stream in range(1, 25, 2)]
    assert {answer.status for answer in answers[: len({each.call for each in whole.started})]} == {
        0
    }


@pytest.mark.parametrize("seed", range(100))
def test_damaged_bytes_at_most_end_the_connection(seed: int) -> None:
    random = Random(seed)
    damaged = bytearray(random_session(random, [0, 10, 30]))
    for _ in range(random.randint(1, 5)):
        damaged[random.randrange(len(START), len(damaged))] = random.randrange(256)
    client = GrpcClient(reply)
    send_in_parts(client, random, bytes(damaged))
    assert client.closed == (client.good_bye() is not None)
    assert client.kept_bytes <= 9 + FRAME_BYTES_MAX
    assert client.connection.queued_bytes < 10**6
    client.connection.lost()
    assert all(each.call.ended for each in client.started)
