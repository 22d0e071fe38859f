"""The client over blocking sockets."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from partitions.clients.kafka import NO_RETRY, Client, ClientError, FailureStage, dialing
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools import notices
from partitions.protocol import wire
from partitions.protocol.wire.messages import message_classes
from tests.kits.clients.kafka import PATIENCE_S, server
from tests.kits.live.waiting import wait_for


def respond(connection: socket.socket) -> None:
    """To one request for versions."""
    header, _ = wire.decode_request(connection.recv(4096)[4:])
    response = wire.api_versions.ApiVersionsResponse()
    parts = wire.encode_response(response.API_KEY, 0, header.correlation_id, response)
    connection.sendall(b"".join(parts))


def test_an_idle_connection_notices_its_end() -> None:
    ends = threading.Event()
    with server(lambda each: (respond(each), ends.wait(PATIENCE_S))) as address:
        connection = Sockets("test").connection(address)
        run(connection.open(PATIENCE_S))
        run(connection.request(wire.api_versions.ApiVersionsRequest(), 0, PATIENCE_S))
        assert not connection.is_closed
        ends.set()
    assert wait_for(lambda: connection.is_closed, PATIENCE_S, "the end to be noticed")


def test_a_descriptor_is_not_freed_while_another_thread_uses_it(monkeypatch) -> None:
    """OpenSSL keeps its number, and would read from the next file that the process opens."""
    entered, closed, descriptors = threading.Event(), threading.Event(), []
    with (
        server(lambda each: each.makefile("rb").read()) as address,
        ThreadPoolExecutor(1) as thread,
    ):
        connection = Sockets("test").connection(address)
        run(connection.open(PATIENCE_S))
        wait, descriptor = connection._wait_for_socket, connection._socket.fileno()

        async def held_up(opened, *more):
            entered.set()
            closed.wait(PATIENCE_S)
            descriptors.append(opened.fileno())
            return await wait(opened, *more)

        monkeypatch.setattr(connection, "_wait_for_socket", held_up)
        request = connection.request(wire.delete_groups.DeleteGroupsRequest(), 0, PATIENCE_S)
        asked = thread.submit(run, request)
        assert entered.wait(PATIENCE_S)
        connection.close()
        closed.set()
        assert isinstance(asked.exception(PATIENCE_S), OSError)
    assert (descriptors, connection._socket.fileno()) == ([descriptor], -1)


def test_a_write_on_a_connection_that_breaks_has_an_unknown_outcome() -> None:
    with server(lambda each: each.recv(4096)) as address, pytest.raises(ClientError) as caught:
        client = Client(Sockets("test"), [address], retry=NO_RETRY)
        run(client.request(address, wire.delete_groups.DeleteGroupsRequest(), version=0))
    assert (caught.value.failure, caught.value.unknown) == (FailureStage.NO_RESPONSE, True)


def test_works_run_at_once_and_their_errors_are_raised() -> None:
    network, meeting = Sockets("test"), threading.Barrier(3)

    async def work(number: int) -> float:
        meeting.wait(PATIENCE_S)
        return 6 / number

    assert run(network.gather([work(1), work(2), work(3)])) == [6, 3, 2]
    with pytest.raises(ZeroDivisionError):
        run(network.gather([work(1), work(0), work(3)]))


def test_threads_that_build_a_schema_at_once_get_the_same_classes() -> None:
    assert message_classes.__wrapped__("heartbeat") is wire.heartbeat


@pytest.mark.parametrize("threads_left", [0, 1])
def test_work_goes_on_when_threads_run_out(monkeypatch, threads_left) -> None:
    start, left = threading.Thread.start, list(range(threads_left))

    def start_or_fail(thread) -> None:
        if not left:
            raise RuntimeError("can't start new thread")
        left.pop()
        start(thread)

    async def look_up(number: int) -> int:
        with notices.waiting("a long wait"):
            assert dialing.resolve("localhost", PATIENCE_S)
        return number

    monkeypatch.setattr(threading.Thread, "start", start_or_fail)
    monkeypatch.setattr(dialing, "_lookups", {})
    monkeypatch.setattr(notices, "_reports_waits", True)
    assert run(Sockets("test").gather([look_up(number) for number in range(3)])) == [0, 1, 2]
