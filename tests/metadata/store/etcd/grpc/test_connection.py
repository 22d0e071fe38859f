"""The rules of HTTP/2, and limits for clients that cause work without progress."""

from collections.abc import Callable

import pytest
from hpack import Encoder

from metadata.store.etcd.grpc import credit
from metadata.store.etcd.grpc.connection import CALLS_MAX
from metadata.store.etcd.grpc.frames import (
    CONTINUATION,
    DATA,
    ENABLE_PUSH,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE,
    PADDED,
    PING,
    PREFACE,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    WINDOW_MAX,
    WINDOW_UPDATE,
    Http2ErrorCode,
    frame,
    settings,
    window_update,
)
from metadata.store.etcd.messages import PutRequest, PutResponse, WatchRequest
from tests.kits.store.grpc_client import (
    FIELDS,
    PUT,
    START,
    WATCH,
    GrpcClient,
    Started,
    block,
    data,
    headers,
    packed,
    whole_call,
)

REQUEST = PutRequest(key=b"a", value=b"1")
PROTOCOL, SIZE, FLOW = (
    Http2ErrorCode.PROTOCOL_ERROR,
    Http2ErrorCode.FRAME_SIZE_ERROR,
    Http2ErrorCode.FLOW_CONTROL_ERROR,
)
CLOSED, COMPRESSION, CALM = (
    Http2ErrorCode.STREAM_CLOSED,
    Http2ErrorCode.COMPRESSION_ERROR,
    Http2ErrorCode.ENHANCE_YOUR_CALM,
)
PUT_BLOCK = block()
OPEN = headers(1, WATCH) + data(1, WatchRequest())


def reply(started: Started) -> None:
    """Answer puts."""
    if started.path == PUT:
        started.call.reply(PutResponse())


@pytest.mark.parametrize(
    "sent, code",
    [
        (b"GET / HTTP/1.1\r\n", PROTOCOL),
        (PREFACE + frame(PING, 0, 0, bytes(8)), PROTOCOL),
        (PREFACE + frame(SETTINGS, 1, 0, b""), PROTOCOL),
        (START + data(0, REQUEST), PROTOCOL),
        (START + data(1, REQUEST), PROTOCOL),
        (START + headers(0), PROTOCOL),
        (START + headers(2), PROTOCOL),
        (START + frame(DATA, PADDED, 1, b""), PROTOCOL),
        (START + OPEN + frame(DATA, PADDED, 1, b"\x05aaaa"), PROTOCOL),
        (START + frame(HEADERS, PADDED, 1, b"\x05aaaa"), PROTOCOL),
        (START + frame(DATA, 0, 1, b"")[:9].replace(b"\0\0\0", b"\0\x40\x01", 1), SIZE),
        (START + frame(PRIORITY, 0, 0, bytes(5)), PROTOCOL),
        (START + frame(PRIORITY, 0, 1, bytes(4)), SIZE),
        (START + frame(RST_STREAM, 0, 1, bytes(4)), PROTOCOL),
        (START + OPEN + frame(RST_STREAM, 0, 1, bytes(3)), SIZE),
        (START + frame(SETTINGS, 0, 1, b""), PROTOCOL),
        (START + frame(SETTINGS, 0, 0, bytes(5)), SIZE),
        (START + frame(SETTINGS, 1, 0, bytes(6)), SIZE),
        (START + settings({ENABLE_PUSH: 2}), PROTOCOL),
        (START + settings({MAX_FRAME_SIZE: 100}), PROTOCOL),
        (START + settings({INITIAL_WINDOW_SIZE: 2**31}), FLOW),
        (START + OPEN + window_update(1, 100) + settings({INITIAL_WINDOW_SIZE: WINDOW_MAX}), FLOW),
        (START + frame(PUSH_PROMISE, 0, 1, bytes(4)), PROTOCOL),
        (START + frame(PING, 0, 1, bytes(8)), PROTOCOL),
        (START + frame(PING, 0, 0, bytes(7)), SIZE),
        (START + frame(GOAWAY, 0, 1, bytes(8)), PROTOCOL),
        (START + window_update(0, 0), PROTOCOL),
        (START + window_update(1, 1), PROTOCOL),
        (START + window_update(0, WINDOW_MAX), FLOW),
        (START + frame(WINDOW_UPDATE, 0, 0, bytes(3)), SIZE),
        (START + frame(CONTINUATION, END_HEADERS, 1, block()), PROTOCOL),
        (START + frame(HEADERS, 0, 1, block()) + frame(PING, 0, 0, bytes(8)), PROTOCOL),
        (START + frame(HEADERS, 0, 1, block()) + frame(CONTINUATION, 4, 3, b""), PROTOCOL),
        (START + frame(HEADERS, END_HEADERS, 1, b"\xff\xff"), COMPRESSION),
        (START + headers(1, PUT, ("x", "a" * 17_000)), COMPRESSION),
        (START + whole_call(1, REQUEST) + data(1, REQUEST), CLOSED),
        (START + whole_call(3, REQUEST) + headers(1), CLOSED),
    ],
)
def test_errors_that_end_the_connection(sent: bytes, code: Http2ErrorCode) -> None:
    client = GrpcClient(reply)
    client.send(sent)
    good_bye = client.good_bye()
    assert good_bye is not None and Http2ErrorCode(good_bye[1]) == code
    assert client.closed
    assert all(each.call.ended for each in client.started)
    client.send(START + whole_call(5, REQUEST))
    assert client.frames[-1].kind == GOAWAY


@pytest.mark.parametrize(
    "sent, code",
    [
        (headers(1, PUT, (":path", None)), PROTOCOL),
        (headers(1, PUT, (":path", "")), PROTOCOL),
        (headers(1, PUT, (":status", "200")), PROTOCOL),
        (headers(1, PUT, ("Upper", "a")), PROTOCOL),
        (headers(1, PUT, ("connection", "close")), PROTOCOL),
        (headers(1, PUT, ("te", "gzip")), PROTOCOL),
        (frame(HEADERS, END_HEADERS, 1, b"\x00\x01a\x01b" + block()), PROTOCOL),
        (frame(HEADERS, END_HEADERS, 1, b"\x83" + block()), PROTOCOL),
        (OPEN + headers(1), PROTOCOL),
        (OPEN + window_update(1, 0), PROTOCOL),
        (OPEN + window_update(1, WINDOW_MAX), FLOW),
        (OPEN + data(1, last=True) + data(1, REQUEST), CLOSED),
        (OPEN + data(1, last=True) + headers(1, last=True), CLOSED),
    ],
)
def test_errors_that_end_one_stream(sent: bytes, code: Http2ErrorCode) -> None:
    client = GrpcClient()
    client.send(START + sent)
    assert client.resets() == {1: code}
    assert all(each.call.ended for each in client.started)
    client.send(data(1) + headers(1, last=True))  # sent before the client knew
    client.send(whole_call(3, REQUEST))
    assert client.started[-1].request == REQUEST
    assert not client.closed


def test_frames_that_are_allowed_and_mean_nothing() -> None:
    client = GrpcClient(reply)
    client.send(START + frame(99, 255, 7, b"new") + frame(PRIORITY, 0, 9, bytes(5)))
    client.send(frame(SETTINGS, 1, 0, b"") + frame(GOAWAY, 0, 0, bytes(8)) + whole_call(1, REQUEST))
    client.send(window_update(1, 5) + frame(RST_STREAM, 0, 1, bytes(4)))
    assert client.answer(1).status == 0
    assert not client.closed


def test_pings_and_settings_are_answered() -> None:
    client = GrpcClient()
    client.send(START + frame(PING, 0, 0, b"12345678") + frame(PING, 1, 0, b"87654321"))
    assert [each for each in client.frames if each.kind == PING] == [(PING, 1, 0, b"12345678")]
    assert (SETTINGS, 1, 0, b"") in client.frames


def test_padding_priority_continuation_and_trailers() -> None:
    client = GrpcClient()
    head = b"\x03" + bytes(5) + block()[:20] + b"pad"
    client.send(START + frame(HEADERS, PADDED | 0x20, 1, head))
    client.send(frame(CONTINUATION, 0, 1, block()[20:30]))
    client.send(frame(CONTINUATION, END_HEADERS, 1, block()[30:]))
    client.send(frame(DATA, PADDED, 1, b"\x02" + packed(REQUEST) + b"xx"))
    client.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\x00\x01a\x01b"))
    assert [each.request for each in client.started] == [REQUEST]


def test_a_client_with_a_dynamic_table() -> None:
    """Before it knows that it should have none."""
    client, encoder = GrpcClient(reply), Encoder()
    client.send(START)
    for stream, path in enumerate([PUT, PUT, WATCH, PUT, WATCH, PUT]):
        encoder.header_table_size = 4096 if stream < 4 else 0
        fields = [(":path", path), *FIELDS.items(), ("x", str(stream))]
        head = encoder.encode(sorted(fields, key=lambda field: field[0][0] != ":"))
        client.send(frame(HEADERS, END_HEADERS, 2 * stream + 1, head))
        client.send(data(2 * stream + 1, b"", last=True))
    assert [each.path for each in client.started] == [PUT, PUT, WATCH, PUT, WATCH, PUT]


def test_equal_blocks_with_different_meanings() -> None:
    """Index 62 (0xbe) is the field that was added last, 63 (0xbf) the one before, and so on."""
    client, rest = GrpcClient(), block(PUT, (":path", None))
    added = {path: b"\x44" + bytes([len(path)]) + path.encode() + rest for path in (PUT, WATCH)}
    no_table, table = b"\x20", b"\x3f\xe1\x1f"
    blocks = [
        no_table + PUT_BLOCK,
        added[PUT],
        added[PUT],
        table + PUT_BLOCK,
        added[PUT],
        added[WATCH],
        added[PUT],
        added[PUT],
        b"\xc0" + rest,
        b"\xc1" + rest,
        added[WATCH],
        b"\xbe" + rest,
    ]
    client.send(START)
    for number, each in enumerate(blocks):
        client.send(frame(HEADERS, END_HEADERS, 2 * number + 1, each))
        client.send(data(2 * number + 1, b"", last=True))
    paths = [PUT] * 5 + [WATCH, PUT, PUT, WATCH, PUT, WATCH, WATCH]
    assert [each.path for each in client.started] == paths


def test_equal_headers_with_different_timeouts() -> None:
    client = GrpcClient()
    client.send(START)
    for stream, timeout in enumerate(["5S", "499999u", "1m", "100000000n", "5S"]):
        client.send(headers(2 * stream + 1, PUT, ("grpc-timeout", timeout), ("x", "a")))
        client.send(data(2 * stream + 1, b"", last=True))
    assert [each.path for each in client.started] == [PUT] * 5


def test_a_value_that_looks_like_a_timeout() -> None:
    client = GrpcClient()
    start = PUT_BLOCK + b"\0\x01a\x11\0\x0cgrpc-timeout"
    client.send(START + frame(HEADERS, END_HEADERS, 1, start + b"\x025S"))
    client.send(frame(HEADERS, END_HEADERS, 3, start + b"\x035S\x83"))  # one field more
    assert client.resets() == {3: PROTOCOL}


def test_too_many_calls() -> None:
    client = GrpcClient()
    client.send(START)
    client.send(b"".join(headers(2 * number + 1, WATCH) for number in range(CALLS_MAX + 1)))
    assert client.resets() == {2 * CALLS_MAX + 1: Http2ErrorCode.REFUSED_STREAM}
    client.send(frame(RST_STREAM, 0, 1, bytes(4)) + whole_call(2 * CALLS_MAX + 3, REQUEST))
    assert len(client.started) == 1


def new_call(number: int, more: bytes = b"") -> bytes:
    """The start of a call, with `more` bytes of headers."""
    return frame(HEADERS, END_HEADERS, 2 * number + 1, PUT_BLOCK + more)


@pytest.mark.parametrize(
    "flood",
    [
        # Rapid resets (CVE-2023-44487)
        lambda number: new_call(number) + frame(RST_STREAM, 0, 2 * number + 1, bytes(4)),
        # A header block without an end (CVE-2024-27316)
        lambda number: frame(CONTINUATION if number else HEADERS, 0, 1, b""),
        # Short blocks with hundreds of fields
        lambda number: new_call(number, b"\x93" * 400 + b"\x00\x01a\x02%02d" % (number % 100)),
        lambda number: new_call(number, b"\x00\x01A\x01a"),
        lambda number: frame(PING, 0, 0, bytes(8)),
        lambda number: frame(SETTINGS, 0, 0, b""),
        lambda number: frame(PRIORITY, 0, 1, bytes(5)),
        lambda number: frame(DATA, 0, 1, b"") if number else new_call(0),
        lambda number: window_update(1, 1) if number else new_call(0),
        lambda number: frame(99, 0, 0, b""),
    ],
)
def test_floods(flood: Callable[[int], bytes], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(credit, "CREDIT_MAX", 500)
    client = GrpcClient()
    client.send(START)
    for first in range(0, 600, 100):
        client.send(b"".join(map(flood, range(first, first + 100))))
    good_bye = client.good_bye()
    assert good_bye is not None and good_bye[1] == CALM
    assert client.closed


def test_an_idle_client_may_send_pings_forever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(credit, "CREDIT_MAX", 50)
    client = GrpcClient()
    client.send(START)
    for _ in range(100):
        client.send(frame(PING, 0, 0, bytes(8)))
    assert not client.closed
