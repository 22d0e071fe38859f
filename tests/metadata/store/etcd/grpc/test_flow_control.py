"""Windows in both directions, and clients that read slowly."""

from collections.abc import Callable

import pytest

from metadata.store.etcd.call import REQUEST_BYTES_MAX
from metadata.store.etcd.grpc import output
from metadata.store.etcd.grpc.calls import CALL_WINDOW_BYTES
from metadata.store.etcd.grpc.frames import (
    DATA,
    FRAME_BYTES_MAX,
    INITIAL_WINDOW_SIZE,
    PING,
    PREFACE,
    RST_STREAM,
    WINDOW_UPDATE,
    Http2ErrorCode,
    frame,
    settings,
    window_update,
)
from metadata.store.etcd.messages import SnapshotRequest, SnapshotResponse, WatchRequest
from tests.kits.store.grpc_client import (
    SNAPSHOT,
    START,
    WATCH,
    GrpcClient,
    Started,
    data,
    headers,
    whole_call,
)

WIDE = PREFACE + settings({INITIAL_WINDOW_SIZE: 2**31 - 1}) + window_update(0, 2**31 - 1 - 65_535)
"""The start of a client that takes everything."""
WINDOW = 65_535


def replying(size: int) -> Callable[[Started], None]:
    """A service with responses of this size."""
    return lambda started: started.call.reply(SnapshotResponse(blob=b"x" * size))


def received(client: GrpcClient, stream: int) -> int:
    """Bytes of DATA that a call has got."""
    return sum(
        len(each.payload) for each in client.frames if each.kind == DATA and each.stream == stream
    )


def test_a_large_response_comes_as_the_window_opens() -> None:
    client = GrpcClient(replying(200_000))
    client.send(START + whole_call(1, SnapshotRequest(), SNAPSHOT))
    assert received(client, 1) == WINDOW
    client.send(window_update(1, 100_000))
    assert received(client, 1) == WINDOW  # the connection's window is closed
    client.send(window_update(0, 50_000))
    assert received(client, 1) == WINDOW + 50_000
    client.send(window_update(0, 10**6))
    assert received(client, 1) == WINDOW + 100_000
    assert client.answer(1).status is None
    client.send(window_update(1, 10**6))
    answer = client.answer(1)
    assert (answer.status, answer.messages) == (
        0,
        [SnapshotResponse(blob=b"x" * 200_000).SerializeToString()],
    )
    assert max(len(each.payload) for each in client.frames) == FRAME_BYTES_MAX


def test_new_settings_change_the_windows_of_open_calls() -> None:
    client = GrpcClient(replying(100_000))
    client.send(START + window_update(0, 10**6) + whole_call(1, SnapshotRequest(), SNAPSHOT))
    client.send(settings({INITIAL_WINDOW_SIZE: 10}))
    client.send(window_update(1, 60_000))
    assert received(client, 1) == WINDOW
    client.send(settings({INITIAL_WINDOW_SIZE: 20_000}))
    assert received(client, 1) == 60_000 + 20_000
    client.send(whole_call(3, SnapshotRequest(), SNAPSHOT))
    assert received(client, 3) == 20_000


def test_a_window_may_become_negative() -> None:
    client = GrpcClient(replying(100_000))
    client.send(START + whole_call(1, SnapshotRequest(), SNAPSHOT))
    client.send(whole_call(3, SnapshotRequest(), SNAPSHOT) + window_update(0, 10_000))
    client.send(settings({INITIAL_WINDOW_SIZE: 1}) + window_update(0, 10**6))
    assert received(client, 3) == 10_000
    client.send(settings({INITIAL_WINDOW_SIZE: 10_001}))
    assert received(client, 3) == 10_001


def test_small_responses_use_windows_too() -> None:
    client = GrpcClient(replying(15_000))
    client.send(START)
    for stream in range(1, 11, 2):
        client.send(whole_call(stream, SnapshotRequest(), SNAPSHOT))
    assert [client.answer(stream).status for stream in range(1, 11, 2)] == [0, 0, 0, 0, None]
    assert sum(received(client, stream) for stream in range(1, 11, 2)) == WINDOW
    client.send(window_update(0, 10**6) + settings({INITIAL_WINDOW_SIZE: 100}))
    client.send(whole_call(11, SnapshotRequest(), SNAPSHOT))
    assert received(client, 11) == 100


def test_responses_keep_their_order() -> None:
    client = GrpcClient()
    client.send(WIDE + whole_call(1, SnapshotRequest(), SNAPSHOT))
    responses = [SnapshotResponse(blob=b"x" * size) for size in (20_000, 1, 16_000, 17_000, 2)]
    for response in responses:
        client.started[0].call.send(response)
    client.run()
    assert client.answer(1).messages == [each.SerializeToString() for each in responses]


def test_calls_take_turns() -> None:
    client = GrpcClient(replying(1_000_000))
    client.send(PREFACE + settings({INITIAL_WINDOW_SIZE: 10**7}))
    client.send(whole_call(1, SnapshotRequest(), SNAPSHOT))
    client.send(whole_call(3, SnapshotRequest(), SNAPSHOT))
    client.serve = replying(10)
    client.send(whole_call(5, SnapshotRequest(), SNAPSHOT))
    assert (received(client, 1), received(client, 3)) == (WINDOW, 0)
    client.send(window_update(0, 3 * FRAME_BYTES_MAX))
    assert client.answer(5).status == 0
    assert received(client, 3) == FRAME_BYTES_MAX


def test_responses_wait_for_a_slow_socket() -> None:
    client = GrpcClient()
    client.send(WIDE + whole_call(1, SnapshotRequest(), SNAPSHOT))
    client.reads = False
    call, events = client.started[0].call, []
    call.on_drained = lambda: events.append(call.queued_bytes)
    for _ in range(50):
        call.send(SnapshotResponse(blob=b"x" * 10_000))
        client.run()
    assert call.queued_bytes > 200_000
    assert client.unread_bytes < 300_000
    client.read()
    client.run()
    assert events == [0]
    call.end()
    client.run()
    assert len(client.answer(1).messages) == 50


def test_a_service_that_sends_whenever_its_call_is_drained() -> None:
    client = GrpcClient()
    client.send(START + whole_call(1, SnapshotRequest(), SNAPSHOT))
    call = client.started[0].call
    part = SnapshotResponse(blob=b"x" * 20_000)
    call.on_drained = lambda: call.send(part)
    call.send(part)
    client.run()
    assert received(client, 1) == WINDOW
    client.send(window_update(0, 10**5) + window_update(1, 10**5))
    assert received(client, 1) == WINDOW + 10**5


@pytest.mark.parametrize("window", [0, 10**6])
def test_a_cancelled_call_leaves_nothing(window: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "WAITING_BYTES_MAX", 150_000)
    client = GrpcClient(replying(100_000))
    client.send(PREFACE + settings({INITIAL_WINDOW_SIZE: window}))
    for stream in range(1, 21, 2):
        client.send(whole_call(stream, SnapshotRequest(), SNAPSHOT))
        client.send(frame(RST_STREAM, 0, stream, bytes(4)))
    assert client.connection.queued_bytes == 0
    assert not client.closed
    client.frames.clear()
    client.send(window_update(0, 10**6))
    assert not client.frames


def test_a_client_that_takes_no_responses_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "WAITING_BYTES_MAX", 150_000)
    client = GrpcClient(replying(100_000))
    client.send(PREFACE + settings({INITIAL_WINDOW_SIZE: 0}))
    client.send(whole_call(1, SnapshotRequest(), SNAPSHOT))
    client.send(whole_call(3, SnapshotRequest(), SNAPSHOT))
    assert not client.closed
    later = b"".join(whole_call(stream, SnapshotRequest(), SNAPSHOT) for stream in (5, 7))
    client.send(later)
    assert client.closed
    assert client.good_bye() == (5, Http2ErrorCode.ENHANCE_YOUR_CALM)
    assert len(client.started) == 3
    assert all(each.call.ended for each in client.started)


def test_a_client_that_reads_no_answers_to_pings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "WAITING_BYTES_MAX", 1000)
    client = GrpcClient()
    client.reads = False
    client.send(START)
    for _ in range(100):
        client.send(frame(PING, 0, 0, bytes(8)))
    assert client.closed


def test_the_client_may_always_send_a_whole_request() -> None:
    client = GrpcClient()
    client.send(START + headers(1, WATCH))
    request = data(1, WatchRequest(create_request={"key": b"x" * 2**20}))
    windows, updates = {0: 65_535, 1: CALL_WINDOW_BYTES}, 0
    for _ in range(40):
        for stream in windows:
            windows[stream] -= 2**20 + 15
        client.send(request)
        for each in client.frames:
            if each.kind == WINDOW_UPDATE:
                windows[each.stream] += int.from_bytes(each.payload)
                updates += 1
        client.frames.clear()
        assert min(windows.values()) > REQUEST_BYTES_MAX
    assert len(client.started) == 40
    assert updates < 30
