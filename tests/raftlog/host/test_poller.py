"""Sockets that are readable at the same time share a pass."""

import select
import socket
import threading
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from raftlog.host import Stream, TrioReactor, direct_wait, poller
from raftlog.host.loop_watch import LoopWatch
from raftlog.host.stream import Consume
from tests.kits.waiting import until

SENT = [b"aaa", b"bbb", b"ccc"]
needs_epoll = pytest.mark.skipif(not hasattr(select, "epoll"), reason="sharing needs epoll")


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


@needs_epoll
@pytest.mark.parametrize(("limit", "sizes"), [(100, [3]), (4, [2, 1])])
async def test_they_share_it_up_to_a_limit_of_bytes(
    limit: int, sizes: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(poller, "SHARED_BYTES", limit)
    monkeypatch.setattr(poller, "PRIORITY_INTERVAL_S", 3600)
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


CLIENTS = 100


async def order_of_work(patch, event: str, *, resumed: bool, has_priority: bool = True) -> str:
    """Return a "c" for each client's request, and a "p" for each flush of an urgent event.

    All requests are ready at once. Each takes 4 ms, during which the event becomes ready. The event
    itself takes longer than the clients' whole interval.
    """
    reactor, order, streams = TrioReactor(), [], []
    clock = SimpleNamespace(monotonic=lambda: 0.004 * order.count("c") + order.count("p"))
    patch.setattr(poller, "time", clock)
    pausing = resumed

    def flush() -> None:
        if order[-1] != "p":
            order.append("p")

    def urgent(view=None):
        reactor.call_soon(flush)
        return len(view or b""), 0

    def request(stream, view):
        if pausing:
            stream.pause()
            return 0, 0
        order.append("c")
        if event == "peer":
            peer.send(b"h")
        elif event == "timer":
            reactor.call_at(reactor.now_us(), urgent)
            select.select([reactor._alarm.descriptor], [], [])
        else:
            # A readable descriptor may be left over from the job before. Jobs run in order, so the
            # start of a second one shows that the first has been reported.
            reported = threading.Event()
            reactor.offload(lambda: None, urgent)
            reactor.offload(reported.set, lambda error: None)
            assert reported.wait(60)
        return len(view), 0

    def connect(handle) -> socket.socket:
        mine, theirs = socket.socketpair()
        streams.append(stream := Stream(mine, max_pending_bytes=100))
        nursery.start_soon(stream.run, partial(reactor.run_pass, partial(handle, stream)))
        return stack.enter_context(theirs)

    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            peer = connect(lambda stream, view: urgent(view))
            streams.pop().has_priority = has_priority
            clients = [connect(request) for _ in range(CLIENTS)]
            await trio.testing.wait_all_tasks_blocked()
            for client in clients:
                client.send(b"r")
            if resumed:
                await until(lambda: all(each.paused for each in streams))
                pausing = False
                for each in streams:
                    each.resume()
            await until(lambda: order.count("c") == CLIENTS)
            nursery.cancel_scope.cancel()
    return "".join(order)


@needs_epoll
@pytest.mark.parametrize("resumed", [False, True], ids=["readable", "resumed"])
@pytest.mark.parametrize("event", ["peer", "timer", "sync"])
async def test_peers_wait_for_one_interval_and_clients_get_all_of_it(event, resumed, monkeypatch):
    order = await order_of_work(monkeypatch, event, resumed=resumed)
    assert max(map(len, order.split("p"))) == 3
    assert order.count("p") < CLIENTS / 2


@needs_epoll
async def test_without_priority_a_peer_waits_for_every_client(monkeypatch):
    order = await order_of_work(monkeypatch, "peer", resumed=False, has_priority=False)
    assert order.startswith("c" * CLIENTS)


@needs_epoll
@pytest.mark.parametrize("producers", [1, CLIENTS - 1])
async def test_preferred_sockets_get_every_second_pass(producers):
    """All sockets stay readable, so neither kind may keep the other from its turns."""
    order = []

    def read(kind) -> bool:
        order.append(kind)
        return len(order) < 10 * CLIENTS

    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            pairs = [[*map(stack.enter_context, socket.socketpair())] for _ in range(CLIENTS)]
            for (mine, _), kind in zip(pairs, ("p" * producers).rjust(CLIENTS, "c"), strict=True):
                serve = partial(poller.current().serve, is_preferred=kind == "p")
                nursery.start_soon(serve, mine.fileno(), partial(read, kind))
            await trio.testing.wait_all_tasks_blocked()
            for _, theirs in pairs:
                theirs.send(b"r")
    served = "".join(order[: 10 * CLIENTS])
    assert max(map(len, served.split("p"))) <= poller.SHARED_MAX
    assert max(map(len, served.split("c"))) <= 2 * CLIENTS + poller.SHARED_MAX


class Turns(trio.abc.Instrument):
    """Counts trio's own looks for input."""

    number = 0

    def before_io_wait(self, timeout: float) -> None:
        self.number += 1


@asynccontextmanager
async def waiting_directly(consume: Consume) -> AsyncIterator[socket.socket]:
    """The other end of a stream. The poller would stay for an hour if nothing ended its wait."""
    mine, theirs = socket.socketpair()
    with theirs, pytest.MonkeyPatch.context() as patch:
        patch.setattr(direct_wait, "STAY_MAX_S", 3600)
        patch.setattr(poller, "TURN_S", 0)
        assert poller.current().wait_directly(LoopWatch()), "has trio moved its epoll?"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Stream(mine, max_pending_bytes=100).run, consume)
            await trio.testing.wait_all_tasks_blocked()
            yield theirs
            nursery.cancel_scope.cancel()


@needs_epoll
async def test_passes_follow_each_other_without_trio_until_one_wakes_a_task() -> None:
    turns, seen, done = Turns(), [], trio.Event()

    def consume(view: memoryview) -> tuple[int, int]:
        seen.append(turns.number)
        if len(seen) < 50:
            theirs.send(b"a")
        else:
            done.set()
        return len(view), 0

    trio.lowlevel.add_instrument(turns)
    async with waiting_directly(consume) as theirs:
        theirs.send(b"a")
        await done.wait()
    assert len(seen) == 50 and len(set(seen)) == 1


@needs_epoll
async def test_timers_follow_each_other_without_trio() -> None:
    reactor, turns, seen, done = TrioReactor(), Turns(), [], trio.Event()

    def tick() -> None:
        seen.append(turns.number)
        if len(seen) < 20:
            reactor.call_soon(lambda: reactor.call_at(reactor.now_us() + 1, tick))
        else:
            done.set()

    trio.lowlevel.add_instrument(turns)
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        async with waiting_directly(lambda view: (tick() or len(view), 0)) as theirs:
            theirs.send(b"a")
            await done.wait()
        nursery.cancel_scope.cancel()
    assert len(set(seen[5:])) == 1


@needs_epoll
async def test_a_deadline_of_trio_ends_the_direct_wait() -> None:
    seen = []
    async with waiting_directly(lambda view: (seen.append(1) or len(view), 0)) as theirs:
        theirs.send(b"a")
        await trio.sleep(0.02)
        await until(lambda: bool(seen))


@needs_epoll
async def test_so_does_a_descriptor_of_trio() -> None:
    one, other = socket.socketpair()
    with one, other:
        async with waiting_directly(lambda view: (other.send(view), 0)) as theirs:
            theirs.send(b"a")
            await trio.lowlevel.wait_readable(one)
        assert one.recv(1) == b"a"


@needs_epoll
async def test_a_frame_that_arrives_in_pieces_takes_no_turn_of_trio() -> None:
    frame = bytes(range(256)) * 1000
    turns, seen, done = Turns(), [], trio.Event()

    def consume(view: memoryview) -> tuple[int, int]:
        seen.append((turns.number, bytes(view)))
        if len(view) < len(frame):
            threading.Thread(target=theirs.sendall, args=(frame[len(view) :],)).start()
            return 0, len(frame)
        done.set()
        return len(view), 0

    trio.lowlevel.add_instrument(turns)
    async with waiting_directly(consume) as theirs:
        theirs.send(frame[:10])
        await done.wait()
    assert seen == [(seen[0][0], frame[:10]), (seen[0][0], frame)]
