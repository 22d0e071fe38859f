import gzip
from functools import partial

import pytest

from metadata.store.etcd.call import (
    INTERNAL,
    INVALID_ARGUMENT,
    REQUEST_BYTES_MAX,
    RESOURCE_EXHAUSTED,
    UNIMPLEMENTED,
    GrpcStatus,
)
from metadata.store.etcd.grpc import calls
from metadata.store.etcd.grpc.frames import DATA, END_STREAM, HEADERS, RST_STREAM, frame
from metadata.store.etcd.messages import PutRequest, PutResponse, WatchRequest, WatchResponse
from tests.kits.store.grpc_client import (
    PUT,
    SNAPSHOT,
    START,
    WATCH,
    Answer,
    GrpcClient,
    Started,
    data,
    headers,
    packed,
    whole_call,
)

REQUEST = PutRequest(key=b"a", value=b"1")
RESPONSE = PutResponse(header={"revision": 5})
RESPONSE_BYTES = RESPONSE.SerializeToString()


def reply(started: Started) -> None:
    """Answer at once."""
    started.call.reply(RESPONSE)


def test_a_unary_call() -> None:
    client = GrpcClient(reply)
    client.send(START + headers(1, PUT, ("grpc-timeout", "5S")) + data(1, REQUEST, last=True))
    assert [(each.path, each.request) for each in client.started] == [(PUT, REQUEST)]
    assert client.answer(1) == Answer(0, "", [RESPONSE_BYTES])
    assert not client.resets()


def test_responses_of_one_read_are_written_together() -> None:
    client = GrpcClient(reply)
    client.send(START)
    writes = client.writes
    client.send(b"".join(whole_call(stream, REQUEST) for stream in range(1, 100, 2)))
    assert client.answer(99) == Answer(0, "", [RESPONSE_BYTES])
    assert client.writes == writes + 1


def test_a_unary_call_starts_when_the_client_is_done() -> None:
    client = GrpcClient()
    client.send(START + headers(1) + data(1, REQUEST))
    assert not client.started
    client.send(data(1, last=True))
    assert len(client.started) == 1


def test_a_later_answer() -> None:
    client = GrpcClient()
    client.send(START + whole_call(1, REQUEST) + whole_call(3, REQUEST))
    client.started[1].call.reply(RESPONSE)
    client.run()
    assert client.answer(3).status == 0
    assert client.answer(1) == Answer(None, "", [])


@pytest.mark.parametrize("responses", [0, 1])
def test_an_error_of_the_service(responses: int) -> None:
    client = GrpcClient()
    client.send(START + whole_call(1, REQUEST, SNAPSHOT))
    call = client.started[0].call
    for _ in range(responses):
        call.send(RESPONSE)
    call.end(GrpcStatus(9, "100% größer\n"))
    call.send(RESPONSE)
    call.end()
    client.run()
    assert client.answer(1) == Answer(9, "100% größer\n", [RESPONSE_BYTES] * responses)
    assert len([each for each in client.frames if each.kind == HEADERS]) == 1 + responses


def test_a_long_text_is_cut() -> None:
    client = GrpcClient(lambda started: started.call.end(GrpcStatus(9, "ä" * 100_000)))
    client.send(START + whole_call(1, REQUEST))
    assert client.answer(1).text == "ä" * 1024


def test_a_stream_of_requests() -> None:
    client = GrpcClient()
    events = []
    watch = WatchRequest(create_request={"key": b"a"})
    client.send(START + headers(1, WATCH) + data(1, watch, watch))
    assert [each.request for each in client.started] == [watch, watch]
    call = client.started[0].call
    assert client.started[1].call is call
    call.on_last_request = lambda: events.append("last")
    call.on_ended = lambda: events.append("ended")
    client.send(data(1, watch, last=True))
    assert events == ["last"]
    assert len(client.started) == 3
    call.reply(WatchResponse(watch_id=7))
    call.end()
    client.run()
    assert events == ["last", "ended"]
    assert client.answer(1) == Answer(0, "", [WatchResponse(watch_id=7).SerializeToString()])


def test_a_stream_without_requests_ends() -> None:
    client = GrpcClient()
    client.send(START + headers(1, WATCH) + data(1, last=True))
    assert client.answer(1).status == 0


def test_the_client_is_told_to_stop_when_the_service_ends_first() -> None:
    client = GrpcClient(lambda started: started.call.end())
    client.send(START + headers(1, WATCH) + data(1, WatchRequest(), WatchRequest()))
    assert client.answer(1).status == 0
    assert client.resets() == {1: 0}
    client.send(data(1, WatchRequest()) + data(1, last=True))
    assert len(client.started) == 1
    assert not client.closed


def test_the_client_cancels() -> None:
    client = GrpcClient()
    client.send(START + headers(1, WATCH) + data(1, WatchRequest()))
    call, events = client.started[0].call, []
    call.on_ended = lambda: events.append(call.ended)
    client.send(frame(RST_STREAM, 0, 1, bytes(4)))
    call.send(RESPONSE)
    call.end()
    client.run()
    assert events == [True]
    assert client.answer(1) == Answer(None, "", [])


def test_calls_end_with_the_connection() -> None:
    client = GrpcClient()
    client.send(START + b"".join(whole_call(stream, REQUEST) for stream in (1, 3, 5)))
    first, second, third = (each.call for each in client.started)
    events: list[str] = []
    first.on_ended = third.end  # as a service may do
    second.on_ended = partial(events.append, "second")
    third.on_ended = partial(events.append, "third")
    client.connection.lost()
    client.connection.lost()
    assert events == ["third", "second"]


def test_a_client_that_wants_a_leader() -> None:
    client = GrpcClient()
    client.send(START + whole_call(1, REQUEST))
    client.send(headers(3, PUT, ("hasleader", "true")) + data(3, REQUEST, last=True))
    assert [each.call.requires_leader for each in client.started] == [False, True]


def test_the_largest_request() -> None:
    client = GrpcClient()
    largest = REQUEST_BYTES_MAX - 8
    client.send(START + whole_call(1, PutRequest(key=b"a", value=b"x" * largest)))
    assert len(client.started[0].request.value) == largest


LARGER = PutRequest(value=b"x" * REQUEST_BYTES_MAX)


@pytest.mark.parametrize(
    "sent, code, text",
    [
        (
            headers(1) + data(1, LARGER, last=True),
            RESOURCE_EXHAUSTED,
            f"grpc: received message larger than max ({LARGER.ByteSize()} vs. {REQUEST_BYTES_MAX})",
        ),
        (headers(1) + data(1, b"\xff", last=True), INTERNAL, "grpc: failed to unmarshal"),
        (headers(1) + frame(DATA, 1, 1, b"\1\0\0\0\0"), INTERNAL, "grpc: failed to decompress"),
        (headers(1) + frame(DATA, 1, 1, b"\0\0\0"), INTERNAL, "the last request is incomplete"),
        (headers(1, last=True), INTERNAL, "there is no request"),
        (headers(1) + data(1, REQUEST, REQUEST, last=True), INTERNAL, "more than one request"),
        (headers(1, "/a.B/C", last=True), UNIMPLEMENTED, "unknown service a.B"),
        (
            headers(1, "/etcdserverpb.KV/C"),
            UNIMPLEMENTED,
            "unknown method C for service etcdserverpb.KV",
        ),
        (headers(1, "/KV"), UNIMPLEMENTED, 'malformed method name: "/KV"'),
        (
            headers(1, PUT, ("grpc-encoding", "snappy")),
            UNIMPLEMENTED,
            "grpc: Decompressor is not installed",
        ),
        (headers(1, PUT, ("content-type", "text/html")), INVALID_ARGUMENT, "invalid gRPC request"),
        (headers(1, PUT, (":method", "GET")), INTERNAL, "the method must be POST"),
    ],
)
def test_errors_of_the_client_end_only_the_call(sent: bytes, code: int, text: str) -> None:
    client = GrpcClient(reply)
    client.send(START + sent)
    answer = client.answer(1)
    assert (answer.status, answer.text[: len(text)], answer.messages) == (code, text, [])
    assert not client.started
    client.send(whole_call(3, REQUEST))
    assert client.answer(3).status == 0


def test_the_answer_to_a_compressed_call_names_what_is_accepted() -> None:
    client = GrpcClient()
    client.send(START + headers(1, PUT, ("grpc-encoding", "snappy")))
    answer = next(each.payload for each in client.frames if each.kind == HEADERS)
    assert b"grpc-accept-encoding\x04gzip" in answer


def test_a_request_may_be_compressed_but_not_beyond_the_limit() -> None:
    client = GrpcClient(reply)
    client.send(START)
    for stream, request in ((1, REQUEST), (3, LARGER)):
        body = gzip.compress(request.SerializeToString())
        message = frame(DATA, 1, stream, b"\1" + len(body).to_bytes(4) + body)
        client.send(headers(stream, PUT, ("grpc-encoding", "gzip")) + message)
    assert [each.request for each in client.started] == [REQUEST]
    assert (client.answer(1).status, client.answer(3).status) == (0, RESOURCE_EXHAUSTED)


def test_unfinished_requests_have_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(calls, "UNFINISHED_BYTES_MAX", 25_000)
    client = GrpcClient(reply)
    body = packed(PutRequest(value=b"x" * 15_000))
    client.send(START)
    for stream in (1, 3, 5):
        client.send(headers(stream) + frame(DATA, 0, stream, body[:10_000]))
    assert [client.answer(stream).status for stream in (1, 3, 5)] == [
        None,
        None,
        RESOURCE_EXHAUSTED,
    ]
    for stream in (1, 3):
        client.send(frame(DATA, END_STREAM, stream, body[10_000:]))
    for stream in range(7, 15, 2):
        client.send(headers(stream) + frame(DATA, 0, stream, body[:10_000]))
        assert client.answer(stream).status is None
        client.send(frame(RST_STREAM, 0, stream, bytes(4)))
    assert [client.answer(stream).status for stream in (1, 3)] == [0, 0]
