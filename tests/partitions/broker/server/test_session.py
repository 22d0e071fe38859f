"""Framing, order, bounds and faults of a client session."""

import struct
from random import Random
from typing import Any

import pytest

from partitions.broker.api import BY_KEY, CancellablePending, EncodedBody, FailedResponse
from partitions.broker.pending import Pending
from partitions.broker.server import RequestBudget, SessionLimits
from partitions.broker.server.session import AUTHENTICATION_APIS, SLICE_US
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from raftlog.boundary import watching
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.groups import commit_request
from tests.kits.broker.requests import batch, fetch, produce
from tests.partitions.broker.api import ordinary

CLUSTER = wire.describe_cluster
VERSIONS = wire.api_versions
SIZE_AND_HEADER = 12
"""Bytes that tell whether a request may be handled beside those that are open."""


def describe_cluster() -> Any:
    return CLUSTER.DescribeClusterRequest()


@pytest.fixture
def services() -> FakeServices:
    return FakeServices()


@pytest.fixture
def replica(services: FakeServices) -> FakeReplica:
    return services.add_topic("t")[0]


class Waits(CancellablePending):
    """An answer that never comes."""

    cancelled = False

    def cancel(self) -> None:
        self.cancelled = True


# --- framing


def test_a_frame_in_single_bytes_is_one_request(services: FakeServices) -> None:
    client = Client(services)
    frame = client.encode(60, 0, describe_cluster())
    for length in range(len(frame)):
        used, needed = client.feed(frame[:length])
        assert used == 0
        assert needed == (4 if length < 4 else len(frame))
    assert client.feed(frame) == (len(frame), 4)
    assert len(client.receive()) == 1


def test_pipelined_requests_are_handled_in_time_slices(services, monkeypatch) -> None:
    client = Client(services)
    handlers = client.session._services.handlers
    handle = handlers[ApiKey.DESCRIBE_CLUSTER]

    def slowly(context, request):
        services.reactor._now += SLICE_US // 3 + 1
        return handle(context, request)

    monkeypatch.setitem(handlers, ApiKey.DESCRIBE_CLUSTER, slowly)
    frames = [client.encode(60, 0, describe_cluster()) for _ in range(6)]
    assert client.feed(b"".join(frames)) == (3 * len(frames[0]), 0)
    services.reactor.settle()
    assert not client.session.wants_read, "other sockets have not been served yet"
    services.reactor.advance(0)
    assert client.feed(b"".join(frames[3:])) == (3 * len(frames[0]), 4)
    assert [number for number, _ in client.receive()] == [1, 2, 3, 4, 5, 6]


def test_frames_and_a_piece_of_the_next(services: FakeServices) -> None:
    client = Client(services)
    frames = [client.encode(60, 0, describe_cluster()) for _ in range(3)]
    data = b"".join(frames)
    used, needed = client.feed(data[:-5])
    assert used == len(frames[0]) + len(frames[1])
    assert needed == len(frames[2])
    assert [number for number, _ in client.receive()] == [1, 2]


@pytest.mark.parametrize(
    "head, reason",
    [
        (struct.pack(">i", -1), "too short for a request header"),
        (struct.pack(">i", 7), "too short for a request header"),
        (struct.pack(">i", 1 << 30), "socket.request.max.bytes"),
        (b"GET / HTTP/1.1\r\n", "looks like HTTP"),
        (b"\x16\x03\x01\x02\x00\x01", "looks like TLS"),
    ],
)
def test_an_impossible_size_closes_with_one_line(
    services: FakeServices, head: bytes, reason: str
) -> None:
    client = Client(services)
    client.feed(head.ljust(12, b"\0"))
    assert client.session.close_reason is not None
    assert reason in client.session.close_reason
    assert not client.session.wants_read
    (line,) = client.log.warnings
    assert line["peer"] == "10.0.0.1:5000"
    assert reason in line["reason"]


def test_nothing_is_read_after_a_fault(services: FakeServices) -> None:
    client = Client(services)
    good = client.encode(60, 0, describe_cluster())
    bad = struct.pack(">i", -1) + bytes(8)
    client.feed(good + bad + client.encode(60, 0, describe_cluster()))
    assert [number for number, _ in client.receive()] == [1], "what came before is answered"
    assert client.feed(good) == (0, 0)


def test_mutated_frames_only_ever_close(services: FakeServices, replica: FakeReplica) -> None:
    """No damage to a frame gets past the session as an exception, or is blamed on the broker."""
    random = Random(7)
    bodies = [
        (0, 9, produce(("t", 0, batch()))),
        (1, 12, fetch(("t", 0, 0), max_wait=0)),
        (3, 12, wire.metadata.MetadataRequest(topics=None)),
    ]
    closed = 0
    for _ in range(600):
        client = Client(services)
        key, version, body = random.choice(bodies)
        frame = bytearray(client.encode(key, version, body))
        for _ in range(random.randint(1, 3)):
            frame[random.randrange(4, len(frame))] = random.randrange(256)
        client.feed(bytes(frame))
        assert client.log.errors == []
        closed += client.session.close_reason is not None
        client.session.close()
    assert 0 < closed < 600


def test_only_produce_may_be_large(services: FakeServices, replica: FakeReplica) -> None:
    replica.max_message_bytes = 1 << 20
    client = Client(services, SessionLimits(control_request_bytes_max=200))
    client.send(0, 9, produce(("t", 0, batch(value=bytes(1000))), acks=1))
    assert len(client.receive()) == 1
    names = [wire.metadata.MetadataRequestTopic(name=f"t{n}") for n in range(100)]
    refused = client.ask(3, 9, wire.metadata.MetadataRequest(topics=names))
    assert [topic.error_code for topic in refused.topics] == [ErrorCode.INVALID_REQUEST] * 100
    assert "a tenth of socket.request.max.bytes" in client.log.warnings[0]["reason"]


def test_every_request_past_a_limit_gets_an_error_code_except_in_an_authentication(
    services: FakeServices,
) -> None:
    topic_id = services.add_topic("t")[0].topic_id
    for api, version in ordinary.EVERY_VERSION:
        client = Client(services, SessionLimits(control_request_bytes_max=0))
        if api.key not in (wire.ApiKey.PRODUCE, wire.ApiKey.IMPORT_BATCHES):
            client.send(api.key, version, ordinary.request(api.key, version, topic_id))
            codes = [ordinary.error_codes(body) for _, body in client.receive()]
            assert (client.session.close_reason is None) == (api.key not in AUTHENTICATION_APIS)
            assert api.key in AUTHENTICATION_APIS or ErrorCode.INVALID_REQUEST in codes[0], (
                api,
                version,
            )


@pytest.mark.parametrize(("version", "is_answered"), [(12, False), (13, True)])
def test_too_many_elements_are_refused_if_the_response_has_an_error_of_its_own(
    services: FakeServices, version: int, is_answered: bool
) -> None:
    client = Client(services)
    topics = [wire.metadata.MetadataRequestTopic(name="t")] * (wire.REQUEST_ELEMENTS_MAX + 1)
    client.send(3, version, wire.metadata.MetadataRequest(topics=topics))
    codes = [body.error_code for _, body in client.receive()]
    assert codes == [ErrorCode.INVALID_REQUEST] * is_answered
    assert (client.session.close_reason is None) == is_answered


# --- versions


def test_unknown_api_versions_version_is_answered_in_version_0(services: FakeServices) -> None:
    client = Client(services)
    body = VERSIONS.ApiVersionsRequest(client_software_name="x", client_software_version="1")
    frame = bytearray(client.encode(18, 4, body))
    struct.pack_into(">h", frame, 6, 99)
    client.feed(bytes(frame))
    data = b"".join(client.session.take_output())
    correlation_id, response = wire.decode_response(
        wire.api_versions.ApiVersionsResponse, 0, data[4:]
    )
    assert correlation_id == 1
    assert response.error_code == 35
    assert [(k.api_key, k.min_version, k.max_version) for k in response.api_keys] == [(18, 0, 5)]
    assert client.session.wants_read, "the client tries again on the same connection"


@pytest.mark.parametrize("key, version", [(0, 2), (1, 19), (8, 11), (22, 6), (29, 0), (999, 0)])
def test_what_is_not_served_closes(services: FakeServices, key: int, version: int) -> None:
    client = Client(services)
    head = struct.pack(">hhih", key, version, 1, -1)
    client.feed(struct.pack(">i", len(head)) + head)
    assert f"version {version} is not served" in str(client.session.close_reason)
    assert len(client.log.warnings) == 1


# --- clients' faults


@pytest.mark.parametrize("version", [11, 12, 13])
def test_librdkafkas_question_for_all_topics(services: FakeServices, version: int) -> None:
    """Its count of all topics has four bytes where the null array has one."""
    services.add_topic("a")
    services.add_topic("b")
    client = Client(services)
    frame = bytearray(client.encode(3, version, wire.metadata.MetadataRequest(topics=None)))
    frame[-4:-4] = bytes(3)
    struct.pack_into(">i", frame, 0, len(frame) - 4)
    client.feed(bytes(frame))
    ((_, response),) = client.receive()
    assert [topic.name for topic in response.topics] == ["a", "b"]


# --- order


def test_pipelined_produces_append_at_once_and_answer_in_order(
    services: FakeServices,
) -> None:
    first, second = services.add_topic("t", 2)
    client = Client(services)
    requests = [produce(("t", n % 2, batch())) for n in range(4)]
    client.feed(b"".join(client.encode(0, 9, body) for body in requests))
    assert len(first.batches) == len(second.batches) == 2, "appended without waiting"
    second.commit()
    assert client.receive() == [], "request 2 is done, but request 1 is not"
    assert client.wakes == 0
    first.commit()
    assert [number for number, _ in client.receive()] == [1, 2, 3, 4]


def test_a_request_is_handled_when_all_before_it_are_answered(
    services: FakeServices, replica: FakeReplica
) -> None:
    seen: list[int] = []

    def handle(*_: Any) -> Any:
        seen.append(replica.high_watermark)
        return CLUSTER.DescribeClusterResponse(cluster_id="c", brokers=[])

    client = Client(services, handlers={60: handle})
    writes = [client.encode(0, 9, produce(("t", 0, batch()))) for _ in range(2)]
    read = client.encode(60, 0, describe_cluster())
    data = b"".join([*writes, read, writes[0]])
    used, needed = client.feed(data)
    assert (used, needed) == (sum(map(len, writes)), 0), "writes overlap"
    assert client.session.is_delayed
    assert not client.session.wants_read
    assert seen == []
    replica.commit()
    assert client.wakes, "the host must learn that it may go on"
    assert client.feed(data[used:]) == (len(read) + len(writes[0]), SIZE_AND_HEADER)
    assert seen == [2], "what was written before, and no more"


def test_writes_overlap_with_their_like_only(services: FakeServices, replica: FakeReplica) -> None:
    assert [api.key for api in BY_KEY.values() if api.overlaps] == [0, 8]
    client = Client(services)
    write = client.encode(0, 9, produce(("t", 0, batch())))
    commit = client.encode(8, 8, commit_request("g", (0, 5)))
    assert client.feed(write + commit)[0] == len(write)


def test_who_waits_for_its_turn_asks_for_no_space(
    services: FakeServices, replica: FakeReplica
) -> None:
    """Its space would be held for as long as a poll lasts, and others would wait for it."""
    request_budget = RequestBudget(1 << 20)
    client = Client(services, request_budget=request_budget)
    poll = client.encode(1, 12, fetch(("t", 0, 0)))
    write = client.encode(0, 9, produce(("t", 0, batch(value=bytes(50_000))), acks=1))
    assert client.feed(poll + write[:3]) == (len(poll), SIZE_AND_HEADER)
    assert client.feed(write[:1000]) == (0, 0)
    assert request_budget.statistics() == (0, len(poll) + 1000, 0), "what came of it is counted"
    services.reactor.advance(1_000_000)
    assert client.feed(write[:1000]) == (0, len(write))
    assert request_budget.statistics() == (len(write), 0, 0)
    assert client.feed(write)[0] == len(write)


def test_what_a_client_sent_before_it_closed_takes_effect(
    services: FakeServices, replica: FakeReplica
) -> None:
    """Nothing is waited for, since nobody takes the answers."""
    answers = [Waits() for _ in range(2)]
    waiting = iter(answers)
    client = Client(services, handlers={60: lambda *_: next(waiting)})
    write = client.encode(0, 9, produce(("t", 0, batch())))
    ask = client.encode(60, 0, describe_cluster())
    rest = write + ask + write
    assert client.feed(ask + rest)[0] == len(ask)
    client.session.hung_up()
    assert answers[0].cancelled
    assert client.feed(rest)[0] == len(rest)
    assert answers[1].cancelled
    assert len(replica.batches) == 2
    replica.commit()
    assert client.session.take_output() == []
    client.session.close()
    assert services.response_budget.used == 0


def test_acks_0_takes_no_place_in_the_order(services: FakeServices, replica: FakeReplica) -> None:
    client = Client(services)
    client.send(0, 9, produce(("t", 0, batch())))
    client.send(0, 9, produce(("t", 0, batch()), acks=0))
    client.send(60, 0, describe_cluster())
    replica.commit()
    assert [number for number, _ in client.receive()] == [1, 3]
    assert len(replica.batches) == 2


def test_answers_in_every_order_leave_in_request_order(
    services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(BY_KEY, 60, BY_KEY[60]._replace(overlaps=True))
    random = Random(3)
    for _ in range(50):
        pendings: list[Pending[Any]] = []

        def handle(*_: Any, pendings: list[Pending[Any]] = pendings) -> Pending[Any]:
            pendings.append(Pending())
            return pendings[-1]

        client = Client(services, handlers={60: handle})
        for _ in range(8):
            client.send(60, 0, describe_cluster())
        order = list(range(8))
        random.shuffle(order)
        received: list[int] = []
        for at in order:
            pendings[at].resolve(CLUSTER.DescribeClusterResponse(cluster_id="c", brokers=[]))
            received += [number for number, _ in client.receive()]
        assert received == list(range(1, 9))


def test_an_answer_inside_consume_wakes_nobody(services: FakeServices) -> None:
    """The host takes output after `consume` anyway; a callback would re-enter it."""

    def handle(*_: Any) -> Pending[Any]:
        pending: Pending[Any] = Pending()
        pending.resolve(CLUSTER.DescribeClusterResponse(cluster_id="c", brokers=[]))
        return pending

    client = Client(services, handlers={60: handle})
    client.send(60, 0, describe_cluster())
    assert client.wakes == 0
    assert len(client.receive()) == 1


def test_an_encoded_body_is_sent_as_it_is(services: FakeServices) -> None:
    def handle(*_: Any) -> EncodedBody:
        body = CLUSTER.DescribeClusterResponse(cluster_id="cached", brokers=[])
        return EncodedBody(b"".join(wire.encode_response(60, 0, 0, body))[8:])

    client = Client(services, handlers={60: handle})
    assert client.ask(60, 0, describe_cluster()).cluster_id == "cached"


# --- bounds


def test_requests_in_flight_are_bounded(services: FakeServices, replica: FakeReplica) -> None:
    client = Client(services, SessionLimits(in_flight_max=3))
    frames = [client.encode(0, 9, produce(("t", 0, batch()))) for _ in range(5)]
    used, needed = client.feed(b"".join(frames))
    assert used == sum(map(len, frames[:3]))
    assert needed == 0
    assert not client.session.wants_read
    assert len(replica.batches) == 3
    replica.commit()
    assert client.wakes >= 1, "the host must learn that it may read on"
    assert client.session.wants_read
    client.feed(b"".join(frames[3:]))
    assert len(replica.batches) == 5


def test_unsent_output_is_bounded(services: FakeServices) -> None:
    client = Client(services, SessionLimits(unsent_bytes_max=50))
    frames = [client.encode(60, 0, describe_cluster()) for _ in range(5)]
    used, needed = client.feed(b"".join(frames))
    assert (used, needed) == (len(frames[0]), 0), "one response is over the bound"
    output = client.session.take_output()
    assert not client.session.wants_read, "taken is not sent"
    client.session.sent(sum(map(len, output)))
    assert client.session.wants_read


def test_the_brokers_budget_counts_what_is_unsent(services: FakeServices) -> None:
    clients = [Client(services) for _ in range(2)]
    for client in clients:
        client.send(60, 0, describe_cluster())
    held = [client.session.unsent_bytes for client in clients]
    assert services.response_budget.used == sum(held) > 0
    clients[0].receive()
    assert services.response_budget.used == held[1]
    clients[1].session.close()
    assert services.response_budget.used == 0
    clients[1].session.sent(held[1])
    assert services.response_budget.used == 0, "a late report after close changes nothing"


# --- faults


def test_an_exception_in_a_check_of_permissions_denies(
    services: FakeServices, replica: FakeReplica
) -> None:
    services.access.authorizer = None
    with watching(expected="check of rights"):
        response = Client(services).ask(0, 9, produce(("t", 0, batch())))
    code = response.responses[0].partition_responses[0].error_code
    assert code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


def test_a_failure_while_waiting_closes(services: FakeServices) -> None:
    pending: Pending[Any] = Pending()
    client = Client(services, handlers={60: lambda *_: pending})
    client.send(60, 0, describe_cluster())
    with watching(expected="request DESCRIBE_CLUSTER"):
        pending.resolve(FailedResponse(OSError("disk")))
    assert client.session.close_reason is not None
    assert client.wakes == 1, "the host has a connection to close"
    assert len(client.log.errors) == 1


def test_a_response_that_cannot_be_encoded_closes(services: FakeServices) -> None:
    client = Client(services, handlers={60: lambda *_: "nonsense"})
    with watching(expected="request DESCRIBE_CLUSTER"):
        client.send(60, 0, describe_cluster())
    assert "unexpected" in str(client.session.close_reason)
    assert len(client.log.errors) == 1


def test_closing_cancels_what_waits(services: FakeServices, replica: FakeReplica) -> None:
    answer = Waits()
    clients = [Client(services, handlers={60: lambda *_: answer}) for _ in range(3)]
    clients[0].send(60, 0, describe_cluster())
    clients[1].send(1, 12, fetch(("t", 0, 0)))
    clients[2].send(0, 9, produce(("t", 0, batch())))
    assert replica.watchers
    assert services.reactor.armed
    for client in clients:
        client.session.close()
    assert answer.cancelled
    assert not replica.watchers
    assert len(services.timeouts) == 0
    replica.commit()
    services.reactor.advance(10_000_000)
    assert [client.session.take_output() for client in clients] == [[], [], []]
    assert not any(client.wakes for client in clients)


def test_statistics_count(services: FakeServices, replica: FakeReplica) -> None:
    client = Client(services)
    client.send(60, 0, describe_cluster())
    client.receive()
    client.send(0, 9, produce(("t", 0, batch())))
    statistics = client.session.statistics()
    assert statistics.requests == 2
    assert statistics.in_flight == 1
    assert statistics.received_bytes > 100
    assert statistics.sent_bytes > 0
    assert statistics.unsent_bytes == 0


def test_no_view_of_the_buffer_is_kept(services: FakeServices, replica: FakeReplica) -> None:
    """The host resizes its buffer between reads; a kept view would forbid it."""
    buffer = bytearray()
    for key, body in (
        (ApiKey.PRODUCE, produce(("t", 0, batch()))),
        (ApiKey.FETCH, fetch(("t", 0, 0))),
    ):
        client = Client(services)
        buffer[:] = client.encode(key, 11, body)
        with memoryview(buffer) as view:
            client.session.consume(view)
        buffer += b"more"  # BufferError while a view exists
        assert client.session.statistics().in_flight == 1
