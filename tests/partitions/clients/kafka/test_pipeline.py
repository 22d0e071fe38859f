"""The rules for requests that share a connection, first without I/O and then on real sockets."""

import math
import socket
import ssl
import threading
import time
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest
import trio
import trio.testing
import trustme

from partitions.clients.kafka import NO_RETRY, Client, socket_base
from partitions.clients.kafka.errors import results
from partitions.clients.kafka.pipeline import (
    IN_FLIGHT_BYTES_MAX,
    IN_FLIGHT_MAX,
    NotSent,
    PipelinedCall,
    RequestPipeline,
)
from partitions.clients.kafka.retry import may_overlap
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.command import SimCommand
from tests.kits.clients.kafka import PATIENCE_S, server

READ = wire.describe_groups.DescribeGroupsRequest(groups=["g"])
WRITE = wire.delete_groups.DeleteGroupsRequest(groups_names=["g"])
LOGIN = wire.sasl_handshake.SaslHandshakeRequest(mechanism="PLAIN")
on_both = pytest.mark.parametrize("network", [Sockets, TrioSockets])


def response_to(frame):
    """Return the frame of a response, which repeats the groups of a description."""
    header, request = wire.decode_request(frame)
    response = request.RESPONSE()
    if request.API_KEY is READ.API_KEY:
        response.groups = [wire.describe_groups.DescribedGroup(group_id=g) for g in request.groups]
    return b"".join(wire.encode_response(request.API_KEY, 0, header.correlation_id, response))


class Line:
    """A pipeline, and a broker that responds when it is told to."""

    def __init__(self):
        self.pipeline, self.unanswered, self.now_s = RequestPipeline(wire.WireClient("test")), [], 0

    def add(self, request=READ, timeout_s=10, alone=False):
        call = PipelinedCall(request, 0, timeout_s, alone, lambda: None)
        self.pipeline.add(call, self.now_s)
        self.unanswered += self.pipeline.start(self.now_s)
        return call

    def respond(self):
        self.pipeline.receive(response_to(self.unanswered.pop(0)[4:]), self.now_s)
        self.unanswered += self.pipeline.start(self.now_s)


@pytest.mark.parametrize(("asked", "deadline_s"), [(wire.fetch.FetchRequest(), 18), (READ, 10)])
def test_only_the_parts_of_a_fetch_response_start_its_timeout_again(asked, deadline_s):
    pipeline = RequestPipeline(wire.WireClient("test"))
    pipeline.add(PipelinedCall(asked, 4, 10, False, lambda: None), 0)
    pipeline.start(0)
    pipeline.receive((1000).to_bytes(4) + b"part", 8)
    assert (pipeline.deadline_s(), pipeline.is_receiving_records) == (deadline_s, asked is not READ)


def test_only_what_is_safe_to_repeat_and_no_long_poll_overlaps():
    def overlaps(request, idempotent=False, wait_s=0):
        return may_overlap(request, idempotent=idempotent, wait_s=wait_s)

    assert overlaps(READ)
    assert overlaps(WRITE, idempotent=True)
    assert overlaps(wire.fetch.FetchRequest(max_wait=0))
    assert not overlaps(WRITE)
    assert not overlaps(READ, wait_s=1)
    assert not overlaps(wire.fetch.FetchRequest(max_wait=1))
    assert not overlaps(wire.join_group.JoinGroupRequest(), idempotent=True)


def test_a_request_that_goes_alone_keeps_its_place():
    line = Line()
    calls = [line.add(alone=alone) for alone in (False, False, True, False, False)]
    flights = []
    while line.unanswered:
        flights.append([calls.index(each) for each in line.pipeline.in_flight])
        line.respond()
    assert flights == [[0, 1], [1], [2], [3, 4], [4]]


@pytest.mark.parametrize(("names", "most"), [(0, IN_FLIGHT_MAX), (IN_FLIGHT_BYTES_MAX // 2000, 2)])
def test_the_requests_in_flight_have_bounds(names, most):
    line = Line()
    for _ in range(most + 2):
        line.add(wire.describe_groups.DescribeGroupsRequest(groups=["g" * 1000] * names))
    assert len(line.unanswered) == most
    line.respond()
    assert len(line.unanswered) == most


def test_a_timeout_begins_when_the_earlier_requests_are_answered():
    line = Line()
    line.add(timeout_s=10)
    line.now_s = 5
    line.add(timeout_s=1)
    assert line.pipeline.deadline_s() == 10
    line.now_s = 9
    line.respond()
    assert line.pipeline.deadline_s() == 10
    line.respond()
    assert line.pipeline.deadline_s() == math.inf


def test_cancelled_requests_harm_no_other():
    line = Line()
    for call in [line.add(timeout_s=1), line.add(WRITE, alone=True)]:
        line.pipeline.cancel(call)
    line.now_s = 100
    kept = line.add(timeout_s=10)
    assert line.pipeline.deadline_s() == 110
    line.respond()
    assert kept.outcome is None
    line.respond()
    assert kept.result().groups[0].group_id == "g"
    assert not line.unanswered


def test_callers_that_give_up_do_not_extend_the_life_of_a_silent_connection():
    line = Line()
    for line.now_s in range(10):
        assert not line.pipeline.is_overdue(line.now_s)
        line.pipeline.cancel(line.add(timeout_s=10))
    assert line.pipeline.is_overdue(10)


def test_a_cancelled_long_poll_keeps_its_own_timeout():
    line = Line()
    for timeout_s in (60, 1):
        line.pipeline.cancel(line.add(timeout_s=timeout_s))
    assert not line.pipeline.is_overdue(59)
    line.now_s = 59
    line.respond()
    assert not line.pipeline.is_overdue(59.5)
    assert line.pipeline.is_overdue(60)


def test_a_long_poll_behind_a_cancelled_request_keeps_its_own_timeout():
    line = Line()
    line.pipeline.cancel(line.add(timeout_s=1))
    line.now_s = 0.5
    line.add(timeout_s=60, alone=True)
    assert not line.pipeline.is_overdue(30)
    assert line.pipeline.deadline_s() == 60.5


def test_a_request_that_cannot_be_encoded_fails_alone():
    line = Line()
    bad, good = line.add(wire.describe_groups.DescribeGroupsRequest(groups=[1])), line.add()
    line.respond()
    assert isinstance(bad.outcome, Exception)
    assert good.result().groups


def test_a_login_waits_for_the_responses_and_the_requests_wait_for_it():
    line = Line()
    line.add()
    line.pipeline.login_due_s = 0
    waiting = line.add()
    assert not line.pipeline.waits_for_login(0)
    line.respond()
    assert line.pipeline.waits_for_login(0)
    login = line.add(LOGIN, alone=True)
    assert list(line.pipeline.in_flight) == [login]
    line.respond()
    assert not line.unanswered
    line.pipeline.start(0, has_logged_in=True)
    assert list(line.pipeline.in_flight) == [waiting]


def test_only_a_request_that_was_not_sent_is_reported_so():
    line, cause = Line(), ConnectionResetError()
    calls = [line.add(), line.add(), line.add(alone=True)]
    line.pipeline.fail(cause)
    calls.append(line.add())
    assert [type(each.outcome) for each in calls] == [type(cause)] * 2 + [NotSent] * 2


def frames(connection):
    with connection.makefile("rb") as stream:
        while size := stream.read(4):
            yield stream.read(int.from_bytes(size))


@contextmanager
def client_of(network, serve, encrypted=False):
    trusting = None
    if encrypted:
        authority, trusting = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        authority.issue_cert("localhost").configure_cert(own)
        authority.configure_trust(trusting)

    def accepted(plain):
        with own.wrap_socket(plain, server_side=True) if encrypted else plain as connection:
            serve(connection)

    with server(accepted) as address:
        made = network("test", Security(trusting))
        with closing(Client(made, [address], timeout_s=PATIENCE_S, retry=NO_RETRY)) as client:
            yield client, address


def description(client, address, *groups):
    request = wire.describe_groups.DescribeGroupsRequest(groups=groups)
    return client.send(address, request, version=0)


async def with_small_buffers(client, address):
    opened = (await client.connect(address))._socket
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)


@on_both
async def test_requests_overlap_and_each_gets_its_own_response(network):
    def serve(connection):
        incoming = frames(connection)
        held = [next(incoming) for _ in range(20)]
        connection.sendall(b"".join(map(response_to, held)))

    with client_of(network, serve) as (client, address):
        found = await client.gather({n: description(client, address, str(n)) for n in range(20)})
    assert [each.groups[0].group_id for each in found.values()] == [str(n) for n in range(20)]


@on_both
@pytest.mark.parametrize("encrypted", [False, True])
async def test_sending_does_not_block_reading(network, encrypted):
    """The broker reads nothing while it writes, and neither direction fits into the buffers."""
    names = ["g" * 30_000] * 15

    def serve(connection):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)
        for frame in frames(connection):
            connection.sendall(response_to(frame))

    with client_of(network, serve, encrypted) as (client, address):
        await with_small_buffers(client, address)
        found = await client.gather({n: description(client, address, *names) for n in range(8)})
    assert [len(each.groups) for each in found.values()] == [len(names)] * 8


@on_both
async def test_all_writes_in_flight_have_an_unknown_outcome_after_a_break(network):
    def serve(connection):
        incoming = frames(connection)
        for _ in range(3):
            next(incoming)

    with client_of(network, serve) as (client, address):
        writes = {n: client.send(address, WRITE, version=0, idempotent=True) for n in range(3)}
        found = await client.gather(writes)
    assert [each.unknown for each in found.values()] == [True] * 3


async def test_a_write_that_is_not_safe_to_repeat_is_sent_alone():
    with client_of(TrioSockets, lambda each: next(frames(each))) as (client, address):
        await client.connect(address)
        found = await client.gather({n: client.send(address, WRITE, version=0) for n in range(3)})
    assert sorted(each.unknown for each in found.values()) == [False, False, True]


def test_requests_that_fail_together_do_not_break_each_new_connection():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(cluster.all_alive())
    client = SimCommand(cluster).client(cluster)
    client.network.break_chance = 1
    found = cluster.run(client.gather({n: client.brokers() for n in range(30)}))
    assert len(results(found)) == 30
    assert client.network.breaks == 2


async def test_a_request_that_is_cancelled_amid_its_frame_harms_no_other():
    may_read, found = threading.Event(), []

    def serve(connection):
        may_read.wait(PATIENCE_S)
        for frame in frames(connection):
            connection.sendall(response_to(frame))

    async def ask(scope, *groups):
        with scope:
            found.append((await description(client, address, *groups)).groups[0].group_id)

    with client_of(TrioSockets, serve) as (client, address):
        await with_small_buffers(client, address)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask, cancelled := trio.CancelScope(), *["g" * 30_000] * 30)
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(ask, trio.CancelScope(), "kept")
            await trio.testing.wait_all_tasks_blocked()
            assert (await client.connect(address))._output
            cancelled.cancel()
            await trio.testing.wait_all_tasks_blocked()
            may_read.set()
    assert found == ["kept"]


async def give_up_on_a_request(client, address):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(description, client, address, "cancelled")
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("responds", [False, True])
async def test_a_connection_whose_callers_gave_up_is_closed_only_if_it_stays_silent(
    monkeypatch, responds, encrypted
):
    may_respond = threading.Event()

    def serve(connection):
        for number, frame in enumerate(frames(connection)):
            if number == 0 or (responds and may_respond.wait(PATIENCE_S)):
                connection.sendall(response_to(frame))

    with client_of(TrioSockets, serve, encrypted) as (client, address):
        await description(client, address, "answered")
        connection = await client.connect(address)
        await give_up_on_a_request(client, address)
        assert not connection.is_closed
        may_respond.set()
        if responds:
            await trio.lowlevel.wait_readable(connection._socket)
        later = SimpleNamespace(monotonic=lambda: time.monotonic() + PATIENCE_S)
        monkeypatch.setattr(socket_base, "time", later)
        assert connection.is_closed is not responds
        if responds:
            assert (await description(client, address, "next")).groups[0].group_id == "next"


async def test_gather_has_a_bound():
    running, most = set(), 0

    async def work(number):
        nonlocal most
        running.add(number)
        most = max(most, len(running))
        await trio.testing.wait_all_tasks_blocked()
        running.remove(number)
        return -number

    client = Client(TrioSockets("test"), [None])
    found = await client.gather({n: work(n) for n in range(10)}, at_once=3)
    assert (list(found.items()), most) == ([(n, -n) for n in range(10)], 3)


def test_a_reused_buffer_takes_responses_of_growing_size():
    sizes = [10, 300_000, 20]

    def serve(connection):
        for size, frame in zip(sizes, frames(connection), strict=False):
            part = wire.fetch.PartitionData(records=b"r" * size)
            topic = wire.fetch.FetchableTopicResponse(topic="t", partitions=[part])
            response, number = (
                wire.fetch.FetchResponse(responses=[topic]),
                wire.peek_header(frame)[2],
            )
            connection.sendall(
                b"".join(wire.encode_response(response.API_KEY, 4, number, response))
            )

    with client_of(Sockets, serve) as (client, address):
        client.network.reuses_buffers = True
        for size in sizes:
            response = run(client.send(address, wire.fetch.FetchRequest(), version=4))
            assert bytes(response.responses[0].partitions[0].records) == b"r" * size
