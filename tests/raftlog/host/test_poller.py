"""Sockets that are readable at the same time share a pass."""

from __future__ import annotations

import select
import socket
from contextlib import ExitStack
from functools import partial

import pytest
import trio
import trio.testing

from raftlog.host import Stream, TrioReactor, poller
from tests.raftlog.host.test_stream import until

SENT = [b"aaa", b"bbb", b"ccc"]


async def passes() -> list[list[bytes]]:
    """What the end of each pass sees, after three sockets have received something at once."""
    reactor = TrioReactor()
    views: list[memoryview] = []
    seen: list[list[bytes]] = []

    def flush() -> None:
        seen.append(sorted(map(bytes, views)))
        views.clear()

    def handle(view: memoryview) -> tuple[int, int]:
        if not views:
            reactor.call_soon(flush)
        views.append(view)
        return len(view), 0

    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            pairs = [socket.socketpair() for _ in SENT]
            for mine, _ in pairs:
                stream = Stream(mine, max_pending_bytes=100)
                nursery.start_soon(stream.run, partial(reactor.run_pass, handle))
            await trio.testing.wait_all_tasks_blocked()
            for (_, theirs), data in zip(pairs, SENT, strict=True):
                stack.enter_context(theirs).send(data)
            await until(lambda: sum(map(len, seen)) == len(SENT))
            nursery.cancel_scope.cancel()
    assert sorted(data for some in seen for data in some) == SENT
    return seen


@pytest.mark.skipif(not hasattr(select, "epoll"), reason="sharing needs epoll")
@pytest.mark.parametrize(("limit", "sizes"), [(100, [3]), (4, [2, 1])])
async def test_they_share_it_up_to_a_limit_of_bytes(
    limit: int, sizes: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(poller, "SHARED_BYTES", limit)
    assert list(map(len, await passes())) == sizes


async def test_without_epoll_each_has_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(select, "epoll", raising=False)
    assert list(map(len, await passes())) == [1, 1, 1]


async def test_an_error_is_not_lost_if_its_stream_was_closed_before() -> None:
    mine, theirs = socket.socketpair()
    stream = Stream(mine, max_pending_bytes=100)

    def consume(view: memoryview) -> tuple[int, int]:
        stream.close()
        raise KeyError

    with theirs, pytest.RaisesGroup(KeyError, flatten_subgroups=True):
        theirs.send(b"a")
        await stream.run(consume)


async def test_a_socket_that_is_always_readable_lets_other_tasks_run() -> None:
    mine, theirs = socket.socketpair()
    reads = []

    def consume(view: memoryview) -> tuple[int, int]:
        reads.append(theirs.send(b"a"))
        return len(view), 0

    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Stream(mine, max_pending_bytes=100).run, consume)
            theirs.send(b"a")
            await until(lambda: len(reads) > 1)
            nursery.cancel_scope.cancel()
