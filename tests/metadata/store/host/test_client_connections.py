"""Bursts of connections to the ports of a store."""

import socket
from contextlib import ExitStack
from select import select
from unittest.mock import Mock

import trio

from metadata.store.host.client_connections import (
    HELLO_S,
    StoreGuests,
    encode_hello,
    serve_connections,
)


async def test_a_burst_of_short_connections_waits_in_the_backlog():
    answered, complaints = [], Mock()

    async def answer(sock):
        for _ in range(5):
            await trio.lowlevel.checkpoint()
        answered.append(sock)

    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        for _ in range(50):
            stack.enter_context(socket.create_connection(listener.getsockname()))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve_connections, listener, answer, 10, complaints)
            while len(answered) + complaints.too_many_connections.call_count < 50:
                await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()
    assert len(answered) == 50


async def test_far_from_the_limit_a_burst_needs_no_turn_for_each_connection():
    served, turns = [], 0

    async def serve(sock):
        served.append(turns)

    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        for _ in range(50):
            stack.enter_context(socket.create_connection(listener.getsockname()))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve_connections, listener, serve, 1000, Mock())
            while len(served) < 50:
                turns += 1
                await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()
    assert len(set(served)) < 10


async def meet(sent, handshake_s):
    """Return whether a client that has sent this much is served."""

    async def shake_hands(sock):
        await trio.sleep(handshake_s)
        return sock

    async def serve(sock, hello):
        served.append(hello)

    served, boundary = [], Mock()
    connections = Mock(protection=Mock(accepted=shake_hands))
    guests = StoreGuests(connections, "", Mock(), Mock(), Mock(), boundary)
    guests._serve = serve
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as theirs,
    ):
        mine, _ = listener.accept()
        mine.setblocking(False)
        theirs.sendall(sent)
        if sent:
            select([mine], [], [])  # Otherwise the clock might jump before it arrives.
        await guests.meet(mine)
    boundary.contain.assert_not_called()
    return bool(served)


async def test_the_wait_behind_other_handshakes_is_not_the_clients_fault(autojump_clock):
    assert await meet(encode_hello(), handshake_s=2 * HELLO_S)


async def test_a_client_that_does_not_finish_its_hello_is_closed(autojump_clock):
    for sent in b"", encode_hello()[:-1]:
        began = trio.current_time()
        assert not await meet(sent, handshake_s=0)
        assert trio.current_time() - began == HELLO_S
