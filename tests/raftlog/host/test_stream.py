"""Stream: framing over a real socket pair, back-pressure in both directions."""

import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import trio
import trio.testing

from raftlog.host import stream as stream_module
from raftlog.host.stream import RECEIVE_BYTES, Stream
from tests.kits.waiting import until
from tests.raftlog.host.frames import Frames, frame

LIMIT = 64 * 1024 * 1024


def pair() -> tuple[Frames, Stream, socket.socket]:
    mine, theirs = socket.socketpair()
    theirs.setblocking(False)
    frames = Frames()
    frames.stream = Stream(mine, max_pending_bytes=1 << 20)
    return frames, frames.stream, theirs


async def send(sock: socket.socket, data: bytes, step: int) -> None:
    for start in range(0, len(data), step):
        part = memoryview(data)[start : start + step]
        while part:
            await trio.lowlevel.wait_writable(sock)
            part = part[sock.send(part) :]


@pytest.mark.parametrize("step", [1, 3, 4096, 1 << 20])
async def test_frames_arrive_whole_however_they_are_cut(step: int) -> None:
    frames, stream, theirs = pair()
    payloads = [b"", b"a", b"bc" * 100, bytes(range(256)) * 40]
    if step > 100:
        payloads += [b"x" * (RECEIVE_BYTES * 3 + 7), b"y" * RECEIVE_BYTES, b"z"] * 2
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, frames.consume)
        await send(theirs, b"".join(map(frame, payloads)), step)
        await until(lambda: len(frames.got) == len(payloads))
        theirs.close()
    assert frames.got == payloads


async def test_a_paused_reader_is_offered_its_frames_again_and_loses_none() -> None:
    frames, stream, theirs = pair()
    payloads = [bytes([n]) * 1000 for n in range(200)]
    frames.budget = 3
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, frames.consume)
        nursery.start_soon(send, theirs, b"".join(map(frame, payloads)), 1 << 16)
        for expected in (3, 4, 100, 200):
            await until(partial(frames.has, expected))
            frames.budget = {3: 1, 4: 96, 100: 100}.get(expected, 0)
            stream.resume()
        theirs.close()
    assert frames.got == payloads


async def test_a_reader_that_resumes_at_once_does_not_wait_for_more_bytes() -> None:
    frames, stream, theirs = pair()
    frames.budget = 1

    def consume(view: memoryview) -> tuple[int, int]:
        result = frames.consume(view)
        if stream.paused:  # what it waited for happens in the same pass
            frames.budget = 1
            stream.resume()
        return result

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, consume)
        theirs.send(frame(b"a") + frame(b"b") + frame(b"c"))
        await until(partial(frames.has, 3))
        theirs.close()


async def test_a_writer_blocks_resumes_in_order_and_reports_what_was_sent() -> None:
    mine, theirs = socket.socketpair()
    theirs.setblocking(False)
    sent: list[int] = []
    stream = Stream(mine, max_pending_bytes=LIMIT, on_sent=sent.append)
    chunks = [bytes([n]) * 300_000 for n in range(20)]
    received = bytearray()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, lambda view: (len(view), 0))
        await trio.testing.wait_all_tasks_blocked()
        for chunk in chunks:
            assert stream.write([chunk[:10], chunk[10:]])
        assert stream.pending_bytes
        while len(received) < 20 * 300_000:
            with trio.fail_after(10):
                await trio.lowlevel.wait_readable(theirs)
            received += theirs.recv(1 << 20)
        theirs.close()
    assert bytes(received) == b"".join(chunks)
    assert sum(sent) == len(received)


async def test_a_peer_that_never_reads_is_cut_off_at_the_bound() -> None:
    mine, theirs = socket.socketpair()
    stream = Stream(mine, max_pending_bytes=1 << 20)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, lambda view: (len(view), 0))
        await trio.testing.wait_all_tasks_blocked()
        written = 0
        while stream.write([bytes(100_000)]):
            written += 1
            assert written < 100, "never bounded"
    assert stream.closed
    theirs.close()


async def test_a_length_sets_no_memory_aside_for_what_does_not_come(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    taken: list[int] = []
    _, pool = stream_module._buffers()
    take = pool.take

    def watched(size: int) -> memoryview:
        taken.append(size)
        return take(size)

    monkeypatch.setattr(pool, "take", watched)
    frames, stream, theirs = pair()
    payload = bytes(range(256)) * 40_000
    whole, came = frame(payload), 0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, frames.consume)
        for end in (4, 100, 50_000, 1_000_000, len(whole)):
            await send(theirs, whole[came:end], 1 << 20)
            came = end
            await trio.testing.wait_all_tasks_blocked()
            assert max(taken) <= max(64 * 1024, stream_module.GROWTH * came)
        await until(lambda: frames.has(1))
        theirs.close()
    assert frames.got == [payload]


@pytest.mark.parametrize("part", [False, True], ids=["whole", "in parts"])
async def test_what_the_consumer_raises_is_not_taken_for_the_peer_going_away(part: bool) -> None:
    _, stream, theirs = pair()

    def consume(view: memoryview) -> tuple[int, int]:
        if part and len(view) < 2:
            return 0, 2
        raise OSError(28, "No space left on device")

    with pytest.RaisesGroup(OSError, flatten_subgroups=True):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.run, consume)
            theirs.send(b"a")
            await trio.testing.wait_all_tasks_blocked()
            theirs.send(b"b")
    theirs.close()


async def test_what_is_told_of_sent_bytes_may_not_fail_unseen() -> None:
    def on_sent(size: int) -> None:
        raise OSError(28, "No space left on device")

    mine, theirs = socket.socketpair()
    stream = Stream(mine, max_pending_bytes=1 << 20, on_sent=on_sent)
    with pytest.raises(OSError, match="No space"):
        stream.write([b"x"])
    mine.close()
    theirs.close()


def test_loops_in_two_threads_do_not_share_what_they_receive() -> None:
    def receive(data: bytes, then: Callable[[], object]) -> bytes:
        """What a stream still has of `data` after `then`."""
        mine, theirs = socket.socketpair()
        kept = b""

        def consume(view: memoryview) -> tuple[int, int]:
            nonlocal kept
            then()
            kept = bytes(view)
            return len(view), 0

        theirs.sendall(data)
        theirs.close()
        trio.run(Stream(mine, max_pending_bytes=LIMIT).run, consume)
        return kept

    with ThreadPoolExecutor(1) as other:
        mine = receive(b"mine", lambda: other.submit(receive, b"other", bool).result())
    assert mine == b"mine"


async def test_much_output_is_sent_in_turns_even_if_the_socket_takes_it(monkeypatch) -> None:
    monkeypatch.setattr(stream_module, "SEND_BYTES", 100)
    ours, theirs = socket.socketpair()
    data, sent = bytes(range(250)) * 4, []
    stream = Stream(ours, max_pending_bytes=LIMIT, on_sent=sent.append)
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.run, Frames().consume)
            stream.write([data[:30], data[30:]])
            assert sent == [100]
            while sum(sent) < len(data):
                await trio.lowlevel.checkpoint()
            stream.close()
        assert max(sent) <= 200
        assert theirs.recv(len(data), socket.MSG_WAITALL) == data


async def test_unfinished_frames_pin_few_of_the_large_spare_buffers():
    _, pool = stream_module._buffers()
    size, spare = 70_000, 1_000_000
    pairs = [pair() for _ in range(60)]
    async with trio.open_nursery() as nursery:
        for frames, stream, theirs in pairs:
            pool.give_back(memoryview(bytearray(spare)))
            nursery.start_soon(stream.run, frames.consume)
            await send(theirs, frame(bytes(size - 4))[:20_000], 1 << 20)
            await until(partial(getattr, stream, "kept_bytes"))
        sizes = sorted(len(stream._rest[0].obj) for _, stream, _ in pairs)
        for _, _, theirs in pairs:
            theirs.close()
    assert max(sizes[: -pool.KEPT_MAX]) < 1.07 * size
    pool.give_back(memoryview(bytearray(spare)))
    assert len(pool.take(spare // 2)) > spare // 2, "closed streams still count"


async def test_each_read_of_a_long_frame_says_whether_it_has_emptied_the_socket():
    frames, stream, theirs = pair()
    whole, emptied = frame(bytes(296)), []
    stream.on_piece = emptied.append
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, frames.consume)
        for count in range(3):
            await send(theirs, whole[100 * count :][:100], 100)
            await until(lambda count=count: len(emptied) > count)
        theirs.close()
    assert emptied == [True, True, False]


@pytest.mark.parametrize("pauses", [False, True])
@pytest.mark.parametrize(("sent", "is_empty"), [(100, True), (200, False)])
async def test_a_read_that_fills_its_step_may_have_emptied_the_socket(sent, is_empty, pauses):
    _, stream, theirs = pair()
    events = []
    stream.on_piece = events.append

    def consume(view):
        if pauses and not events:
            stream.pause()
        events.append(len(view))
        return 0, len(view) + 100

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, consume)
        theirs.send(bytes(100))
        await until(lambda: 100 in events)
        stream.resume()
        theirs.send(bytes(sent))
        await until(lambda: 100 + sent in events)
        theirs.close()
    assert events[events.index(200) + 1] is is_empty
