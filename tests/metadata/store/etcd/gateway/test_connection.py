import pytest

from metadata.store.etcd.call import OK, UNAVAILABLE, GrpcStatus
from metadata.store.etcd.gateway.connection import (
    AHEAD_BYTES_MAX,
    BODY_BYTES_MAX,
    EVENTS_AT_ONCE_MAX,
    HEAD_BYTES_MAX,
)
from metadata.store.etcd.messages import (
    LeaseKeepAliveResponse,
    PutResponse,
    RangeResponse,
    WatchResponse,
)
from tests.kits.store.gateway_client import (
    STREAM,
    VERSION,
    GatewayClient,
    Started,
    answer,
    chunk,
    post,
)

RANGE = post("/v3/kv/range", b'{"key":"YQ=="}')
WATCH = post("/v3/watch", b'{"create_request":{"key":"YQ=="}}')
GET_VERSION = b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n"
VERSION_ANSWER = answer("200 OK", VERSION)
EMPTY = answer("200 OK", b"{}")
PLAIN = "text/plain; charset=utf-8"
NOT_FOUND = answer("404 Not Found", b"Not Found\n", PLAIN)
NOT_ALLOWED = answer("405 Method Not Allowed", b"Method Not Allowed\n", PLAIN)


def reply(started: Started) -> None:
    """Answer a range, or any other method whose response is empty."""
    started.call.reply(RangeResponse())


@pytest.mark.parametrize(
    "request_, response",
    [
        (GET_VERSION, VERSION_ANSWER),
        (post("/version", b"{}", verb="GET"), VERSION_ANSWER),  # as Patroni does
        (post("/version", b"{}"), NOT_ALLOWED),
        (post("/v3/kv/range", b"{}", verb="GET"), NOT_ALLOWED),
        (post("/v3/kv/nothing", b"{}"), NOT_FOUND),
        (post("/v3/kv/range/", b"{}"), NOT_FOUND),
        (post("/v3/kv/range", b""), EMPTY),
        (post("/v3/kv/range?a=b", b"{}"), EMPTY),
        (post("/v3beta/kv/range", b"{}"), EMPTY),
        (post("/v3/kv/range", b"", verb="OPTIONS"), answer("200 OK", b"", PLAIN)),
        (
            post("/v3/kv/range", b"", verb="HEAD"),
            NOT_ALLOWED.removesuffix(b"Method Not Allowed\n"),
        ),
    ],
)
def test_paths_and_verbs(request_: bytes, response: bytes) -> None:
    client = GatewayClient(reply)
    assert client.send(request_) == response
    assert client.send(GET_VERSION) == VERSION_ANSWER


def test_web_pages_may_not_call_the_api() -> None:
    client = GatewayClient(reply)
    for verb in ("POST", "OPTIONS"):
        response = client.send(post("/v3/kv/range", b"{}", "Origin: b", verb=verb))
        assert response == answer("403 Forbidden", b"Forbidden\n", PLAIN)
    assert not client.started


def test_a_client_that_asks_may_send_the_body() -> None:
    client = GatewayClient(reply)
    head, body = post("/v3/kv/range", b"{}", "Expect: 100-continue").split(b"{")
    assert client.send(head) == b"HTTP/1.1 100 Continue\r\n\r\n"
    assert client.send(b"{" + body) == EMPTY


def test_a_body_may_come_in_chunks() -> None:
    client = GatewayClient(reply)
    head = b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    assert client.send(head + chunk(b'{"limit"') + chunk(b":3}") + chunk(b"")) == EMPTY
    assert client.started[0].request.limit == 3


# --- order


def test_requests_are_answered_in_order() -> None:
    client = GatewayClient()
    assert client.send(RANGE + GET_VERSION + RANGE) == b""
    client.started[0].call.reply(RangeResponse(count=1))
    assert client.received() == answer("200 OK", b'{"count":"1"}') + VERSION_ANSWER
    client.started[1].call.reply(RangeResponse(count=2))
    assert client.received() == answer("200 OK", b'{"count":"2"}')


def test_one_request_is_handled_in_a_round() -> None:
    client = GatewayClient(reply)
    client.connection.receive(memoryview(RANGE * 3))
    assert len(client.started) == 1
    client.soon.pop()()
    assert len(client.started) == 2


def test_few_chunks_are_handled_in_a_round() -> None:
    client = GatewayClient(reply)
    head = b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    client.connection.receive(memoryview(head + chunk(b" ") * EVENTS_AT_ONCE_MAX + chunk(b"")))
    assert not client.started
    assert client.received() == EMPTY


def test_requests_beyond_the_limit_end_the_connection() -> None:
    client = GatewayClient()
    client.send(WATCH)
    client.send(b"x" * AHEAD_BYTES_MAX)
    assert not client.closed
    client.send(b"x")
    assert client.closed
    assert client.started[0].call.ended


# --- streams


def test_a_stream_has_a_chunk_for_each_response() -> None:
    client = GatewayClient()
    client.send(WATCH)
    call = client.started[0].call
    call.send(WatchResponse(created=True))
    call.send(WatchResponse(watch_id=1))
    assert client.received() == (
        STREAM + chunk(b'{"result":{"created":true}}\n') + chunk(b'{"result":{"watch_id":"1"}}\n')
    )
    call.send(WatchResponse())
    call.end()
    assert client.received() == chunk(b'{"result":{}}\n') + chunk(b"")
    assert client.send(GET_VERSION) == VERSION_ANSWER


def test_what_is_sent_in_one_pass_is_written_together() -> None:
    client = GatewayClient()
    client.send(WATCH)
    for _ in range(3):
        client.started[0].call.send(WatchResponse())
    client.run()
    assert len(client.writes) == 1


def test_a_stream_may_have_several_requests() -> None:
    client = GatewayClient()
    events: list[str] = []
    body = b'{"ID":"1"}{"ID":2}\n{"ID":3}'

    def serve(started: Started) -> None:
        started.call.on_last_request = lambda: events.append("last")
        events.append(started.request.ID)

    client.serve = serve
    client.send(post("/v3/lease/keepalive", body))
    assert events == [1, 2, 3, "last"]
    assert len({started.call for started in client.started}) == 1


def test_requests_after_the_end_of_a_stream_are_dropped() -> None:
    client = GatewayClient()
    events: list[str] = []

    def serve(started: Started) -> None:
        started.call.on_last_request = lambda: events.append("last")
        started.call.end()

    client.serve = serve
    client.send(post("/v3/lease/keepalive", b'{"ID":"1"}{"ID":2}'))
    assert len(client.started) == 1
    assert not events


def test_a_stream_without_requests_ends() -> None:
    assert GatewayClient().send(post("/v3/lease/keepalive", b"")) == STREAM + chunk(b"")


def test_old_clients_get_a_stream_without_chunks() -> None:
    client = GatewayClient()
    client.send(WATCH.replace(b"HTTP/1.1", b"HTTP/1.0"))
    client.started[0].call.send(WatchResponse())
    assert client.received().endswith(b'\r\nConnection: close\r\n\r\n{"result":{}}\n')
    client.started[0].call.end()
    assert client.received() == b""
    assert client.closed


def test_a_stream_knows_what_the_client_has_not_read() -> None:
    client = GatewayClient()
    drained: list[int] = []
    client.send(WATCH)
    call = client.started[0].call
    call.on_drained = lambda: drained.append(call.queued_bytes)
    client.reads = False
    call.send(WatchResponse())
    queued = client.connection.queued_bytes
    assert queued == len(client.received())
    assert call.queued_bytes == queued
    assert not drained
    client.read()
    client.run()
    assert drained == [0]


# --- errors


def test_an_error_before_the_first_response() -> None:
    client = GatewayClient(lambda started: started.call.end(GrpcStatus(UNAVAILABLE, 'no "leader"')))
    text = rb'{"error":"no \"leader\"","code":14,"message":"no \"leader\""}'
    for request in (RANGE, WATCH):
        assert client.send(request) == answer("503 Service Unavailable", text)


def test_an_error_in_a_stream() -> None:
    client = GatewayClient()
    client.send(WATCH)
    client.started[0].call.send(WatchResponse())
    client.received()
    client.started[0].call.end(GrpcStatus(UNAVAILABLE, "gone"))
    error = b'"grpc_code":14,"http_code":503,"message":"gone","http_status":"Service Unavailable"'
    assert client.received() == chunk(b'{"error":{%b}}' % error) + chunk(b"")


@pytest.mark.parametrize("path", ["/v3/kv/range", "/v3/watch"])
@pytest.mark.parametrize("body", [b"{", b'{"\\ud800":', b"\xff", b'{"create_request":1,"key":1}'])
def test_a_malformed_body_is_refused(path: str, body: bytes) -> None:
    client = GatewayClient(reply)
    response = client.send(post(path, body))
    assert response.startswith(b"HTTP/1.1 400 Bad Request\r\n")
    assert b'"code":3,' in response
    assert not client.started
    assert client.send(GET_VERSION) == VERSION_ANSWER


def test_a_body_beyond_the_limit_is_not_kept() -> None:
    client = GatewayClient(reply)
    largest = post("/v3/kv/put", b" " * BODY_BYTES_MAX)
    assert client.send(largest) == EMPTY
    too_large = post("/v3/kv/put", b" " * (BODY_BYTES_MAX + 2))
    assert client.send(too_large[:-1]) == b""
    assert client.connection._body == []
    text = b"etcdserver: request is too large"
    body = b'{"error":"%b","code":3,"message":"%b"}' % (text, text)
    assert client.send(too_large[-1:]) == answer("400 Bad Request", body)
    assert client.send(RANGE) == EMPTY


@pytest.mark.parametrize(
    "request_, status",
    [
        (b"GET /version\r\n\r\n", b"400"),
        (b"GET /version HTTP/1.1\r\n\r\n", b"400"),
        (b"\x16\x03\x01", b"400"),
        (post("/version", b"", "Content-Length: 7"), b"400"),
        (post("/version", b"").replace(b": 0", b": " + b"1" * 5000), b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\n", b"501"),
        (b"GET / HTTP/1.1\r\na: " + b"a" * HEAD_BYTES_MAX, b"431"),
    ],
)
def test_what_is_not_http_ends_the_connection(request_: bytes, status: bytes) -> None:
    client = GatewayClient(reply)
    client.send(post("/version", b"", verb="HEAD"))
    response = client.send(request_)
    assert response.startswith(b"HTTP/1.1 " + status)
    assert client.closed
    assert client.send(RANGE) == b""


# --- the end of a connection


def test_the_connection_ends_after_its_last_response_was_sent() -> None:
    client = GatewayClient(reply)
    client.reads = False
    assert client.send(post("/v3/kv/range", b"{}", "Connection: close")).endswith(b"{}")
    assert not client.closed
    client.read()
    client.run()
    assert client.closed


def test_a_lost_connection_ends_its_call_once() -> None:
    client = GatewayClient()
    client.send(WATCH)
    ended: list[bool] = []
    call = client.started[0].call
    call.on_ended = lambda: ended.append(call.ended)
    client.connection.lost()
    call.send(LeaseKeepAliveResponse())
    call.end(OK)
    client.connection.lost()
    assert ended == [True]
    assert client.received() == b""


def test_a_call_that_has_ended_is_told_so_once() -> None:
    client = GatewayClient()
    client.send(RANGE)
    ended: list[bool] = []
    call = client.started[0].call
    call.on_ended = lambda: ended.append(call.ended)
    call.reply(PutResponse())
    client.connection.lost()
    assert ended == [True]
