"""What hostile or broken clients may send to each API in every version: it is answered, or ends its
own connection with one line in the log."""

import tracemalloc
from collections.abc import Iterator
from typing import Any

import pytest

from partitions.broker.api import APIS, ServedApi
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.bodies import schema_of
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.own_process import in_own_process
from tests.partitions.broker.api.oddities import oddities
from tests.partitions.broker.api.ordinary import broker, complete, error_codes, request
from tests.partitions.protocol.wire.pieces import Length, framed, lied, request_pieces

EACH_API = pytest.mark.parametrize("api", APIS, ids=lambda api: api.key.name.lower())
EACH_VERSION = pytest.mark.parametrize(
    ("api", "version"),
    [
        pytest.param(
            api,
            version,
            id=f"{api.key.name.lower()}-{version}",
            marks=() if version in (api.first, api.last) else pytest.mark.soak,
        )
        for api in APIS
        for version in range(api.first, api.last + 1)
    ],
)
A_MINUTE_US = 60_000_000
ALLOCATED_BYTES_MAX = 32 * 1024
NULL = -1
REFUSED_TWICE = {1, 2, 19, 20, 21, 32, 33, 37, 43, 44, 45, 48, 49, 55, 57, 61, 78, 79, 21006}
"""APIs to which the same item twice is an error: each would be waited for, written or looked up."""
ASKED_ONCE = {30, 31, 21008, 21095}
"""APIs that pass such an item on once: their clients make lists with repetitions."""


def ordinary(api: ServedApi, version: int) -> tuple[FakeServices, Any]:
    """A new broker, and an ordinary request to it."""
    services, topic_id = broker()
    return services, request(api.key, version, topic_id)


def is_answered(services: FakeServices, frame: bytes) -> bool:
    """Whether the request is answered, or else ends its connection, in a session of its own."""
    client = Client(services)
    client.feed(frame)
    if client.session.close_reason is None:
        complete(services)
        services.reactor.advance(A_MINUTE_US)
    answered = client.session.close_reason is None
    assert client.log.errors == []
    is_over_limit = any("more than" in line["reason"] for line in client.log.warnings)
    assert len(client.log.warnings) == (not answered or is_over_limit)
    assert client.session.statistics().in_flight == 0
    assert answered or not client.session.take_output()
    return answered


@EACH_VERSION
def test_requests_that_are_cut_or_continued(api: ServedApi, version: int) -> None:
    services, body = ordinary(api, version)
    content = framed([*request_pieces(api.key, version, body)])[4:]
    assert is_answered(services, framed([content]))
    assert is_answered(services, framed([content, b"\0\0"])), version
    for size in range(len(content)):
        assert not is_answered(services, framed([content[:size]])), (version, size)


@EACH_VERSION
def test_lengths_that_lie(api: ServedApi, version: int) -> None:
    services, body = ordinary(api, version)
    pieces = [*request_pieces(api.key, version, body)]
    lengths = [(at, piece) for at, piece in enumerate(pieces) if isinstance(piece, Length)]
    for at, length in lengths:
        is_answered(services, lied(pieces, at, max(length.number - 1, NULL)))
        is_answered(services, lied(pieces, at, length.number + 1))
        assert length.nullable or not is_answered(services, lied(pieces, at, NULL))
        assert allocated_bytes(lied(pieces, at, length.number_max)) < ALLOCATED_BYTES_MAX


@in_own_process
def allocated_bytes(frame: bytes) -> int:
    """For a request that is refused. The first one of its kind also builds the decoder."""
    with pytest.raises(wire.MalformedFrame):
        wire.decode_request(frame[4:])
    tracemalloc.start()
    with pytest.raises(wire.MalformedFrame):
        wire.decode_request(frame[4:])
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return peak


@EACH_VERSION
def test_odd_values_are_answered(api: ServedApi, version: int) -> None:
    schema = schema_of(api.key)
    services, body = ordinary(api, version)
    for field, value in oddities(schema, schema.request, version, body):
        frame = b"".join(wire.encode_request(api.key, version, 1, None, body))
        assert is_answered(services, frame), (version, field, value)


def repeated(body: Any) -> Iterator[None]:
    """The items of a request come twice while this is suspended: topics, then their partitions."""
    for name in getattr(body, "__slots__", ()):
        items = getattr(body, name)
        if isinstance(items, list) and items:
            setattr(body, name, items * 2)
            yield
            setattr(body, name, items)
            yield from repeated(items[0])


@EACH_API
def test_items_that_come_twice(api: ServedApi) -> None:
    _, topic_id = broker()
    body = request(api.key, api.last, topic_id)
    for _ in repeated(body):
        services, _ = broker()
        client = Client(services)
        client.send(api.key, api.last, body)
        written = [replica.trims for replica in services.replicas.values()]
        forwarded = [arguments["items"] for _, arguments, _ in services.calls]
        complete(services)
        ((_, answer),) = client.receive()
        assert (ErrorCode.INVALID_REQUEST in error_codes(answer)) == (api.key in REFUSED_TWICE)
        passed_on = 1 if api.key in ASKED_ONCE else 0
        assert not any(written)
        assert all(len(items) == passed_on for items in forwarded)
