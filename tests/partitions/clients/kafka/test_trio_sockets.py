"""The client on trio. The console's tests have its authentication with real brokers."""

import socket
import ssl
import threading
from contextlib import closing

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from partitions.clients.kafka import NO_RETRY, Client, ClientError, FailureStage
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.protocol import wire
from tests.kits.clients.kafka import PATIENCE_S, server
from tests.kits.clients.tls_server import AUTHORITY, tls

ASK = wire.api_versions.ApiVersionsRequest()


def answer(connection: socket.socket, frame: bytes, code: int) -> None:
    header, _ = wire.decode_request(frame[4:])
    response = wire.api_versions.ApiVersionsResponse(error_code=code)
    parts = wire.encode_response(response.API_KEY, 0, header.correlation_id, response)
    connection.sendall(b"".join(parts))


@pytest.mark.parametrize("encrypted", [False, True])
async def test_a_cancelled_request_leaves_the_connection_to_the_next(encrypted: bool) -> None:
    own, trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    AUTHORITY.issue_cert("localhost").configure_cert(own)
    AUTHORITY.configure_trust(trusting)
    has_first = threading.Event()

    def serve(plain: socket.socket) -> None:
        with own.wrap_socket(plain, server_side=True) if encrypted else plain as connection:
            first = connection.recv(4096)
            has_first.set()
            second = connection.recv(4096)
            answer(connection, first, 1)
            answer(connection, second, 2)

    network = TrioSockets("test", Security(trusting if encrypted else None))
    with server(serve) as address, closing(network.connection(address)) as connection:
        await connection.open(PATIENCE_S)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(connection.request, ASK, 0, PATIENCE_S)
            await trio.to_thread.run_sync(has_first.wait, PATIENCE_S)
            nursery.cancel_scope.cancel()
        assert (await connection.request(ASK, 0, PATIENCE_S)).error_code == 2
        while not connection.is_closed:  # noqa: ASYNC110
            await trio.sleep(0.01)


async def test_closing_wakes_all_who_wait() -> None:
    with server(lambda each: each.makefile("rb").read()) as address:
        client = Client(TrioSockets("test"), [address], retry=NO_RETRY)
        await client.connect(address)

        async def close() -> None:
            await wait_all_tasks_blocked()
            client.close()

        asks = {n: client.send(address, ASK, version=0) for n in range(2)}
        found = await client.gather({**asks, 2: close()})
    assert [found[n].reason for n in asks] == ["the connection was closed"] * 2


async def test_silence_ends_with_the_time_limit() -> None:
    with server(lambda each: each.makefile("rb").read()) as address:
        client = Client(TrioSockets("test"), [address], retry=NO_RETRY)
        await client.connect(address)
        with pytest.raises(ClientError, match=r"no response within 0\.01 s") as caught:
            await client.send(
                address, wire.delete_groups.DeleteGroupsRequest(), version=0, timeout_s=0.01
            )
    assert caught.value.unknown


async def test_a_wrong_setting_of_tls_is_named() -> None:
    network = TrioSockets("test", Security(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)))
    with server(tls(AUTHORITY.issue_cert("localhost"))) as address:
        with pytest.raises(ClientError, match=r"set ssl\.ca\.location") as caught:
            await Client(network, [address]).connect(address)
    assert caught.value.failure is FailureStage.SETTINGS


async def test_the_error_of_one_work_ends_the_others() -> None:
    async def fail() -> None:
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await TrioSockets("test").gather([trio.Event().wait(), fail()])
