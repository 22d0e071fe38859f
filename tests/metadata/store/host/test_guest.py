"""The store in somebody's process: it can be cancelled, says why it ended, and survives forks."""

import asyncio
import logging
import math
import shutil
import signal
import socket
import subprocess
import sys
import threading

import pytest
import trio

import metadata
from metadata import aio, blocking
from metadata.store.errors import Closed, LeaseLost
from raftlog import free_ports
from raftlog.addresses import split
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.host import poller
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60


@pytest.fixture
def addresses():
    return [f"127.0.0.1:{port}" for port in free_ports.pick(2)]


@pytest.fixture
def waiting(tmp_path, addresses):
    """The arguments of a member whose peer is missing. It must leave nothing behind."""
    before = set(threading.enumerate())
    yield tmp_path, addresses[0], addresses
    left = [each for each in set(threading.enumerate()) - before if "Trio" not in each.name]
    assert not left
    blocking.open(tmp_path, addresses[0]).close()


def listens(address):
    with socket.socket() as probe:
        return probe.connect_ex(split(address)) == 0


@pytest.mark.parametrize("after_s", [0, 0.002, 0.02, 0.2])
def test_open_is_cancelled_with_trio(waiting, after_s):
    async def main():
        with trio.fail_after(after_s):
            async with metadata.open(*waiting):
                pass

    with pytest.raises(trio.TooSlowError):
        trio.run(main)


@pytest.mark.parametrize("after_s", [0, 0.002, 0.02, 0.2])
def test_open_is_cancelled_with_asyncio(waiting, after_s):
    async def main():
        async with asyncio.timeout(after_s), aio.open(*waiting):
            pass

    with pytest.raises(TimeoutError):
        asyncio.run(main())


async def test_a_member_leaves_the_programs_trio_loop_as_it_is(tmp_path, addresses):
    async with metadata.open(tmp_path, addresses[0], timeout=PATIENCE_S) as store:
        await store.put("key", "value")
        assert poller.current()._direct is None
        assert not trio.lowlevel.current_task()._runner.instruments["_all"]


def test_a_member_in_its_own_thread_waits_directly(tmp_path, addresses, monkeypatch):
    threads = []
    monkeypatch.setattr(
        poller.Poller, "wait_directly", lambda self: threads.append(threading.current_thread())
    )
    blocking.open(tmp_path, addresses[0]).close()
    assert [thread.name for thread in threads] == ["store"]


def once_it_listens(address, act):
    thread = threading.Thread(
        target=lambda: wait_for(lambda: listens(address), PATIENCE_S, "the member") and act()
    )
    thread.start()
    return thread


def test_a_blocking_open_is_cancelled_by_another_thread(waiting):
    cancel = threading.Event()
    other = once_it_listens(waiting[1], cancel.set)
    with pytest.raises(Closed, match="not opened: it was cancelled"):
        blocking.open(*waiting, cancel=cancel)
    other.join()


def open_with_asyncio(*arguments):
    async def main():
        async with aio.open(*arguments):
            pass

    asyncio.run(main())


def to_main_thread(number):
    return lambda: signal.pthread_kill(threading.main_thread().ident, number)


@pytest.fixture
def noted():
    """The signals that a server's own handler of SIGTERM has seen. The handler must be restored."""
    numbers = []

    def note(number, frame):
        numbers.append(number)

    former = signal.signal(signal.SIGTERM, note)
    yield numbers
    assert signal.signal(signal.SIGTERM, former) is note


@pytest.mark.parametrize("open_store", [blocking.open, open_with_asyncio])
def test_open_ends_when_a_server_has_only_noted_sigterm(waiting, open_store, noted):
    other = once_it_listens(waiting[1], to_main_thread(signal.SIGTERM))
    with pytest.raises(Closed, match="received SIGTERM"):
        open_store(*waiting)
    other.join()
    assert noted == [signal.SIGTERM]


@pytest.mark.parametrize("open_store", [blocking.open, open_with_asyncio])
def test_open_ends_on_a_signal_that_does_not_wake_the_main_thread(waiting, open_store, noted):
    other = once_it_listens(waiting[1], lambda: signal.raise_signal(signal.SIGTERM))
    with pytest.raises(Closed, match="received SIGTERM"):
        open_store(*waiting)
    other.join()
    assert noted == [signal.SIGTERM]


@pytest.mark.usefixtures("noted")
@pytest.mark.parametrize("open_store", [blocking.open, open_with_asyncio])
@pytest.mark.parametrize(
    ("number", "error"), [(signal.SIGTERM, Closed), (signal.SIGINT, KeyboardInterrupt)]
)
def test_open_ends_on_a_signal_while_its_thread_starts(
    waiting, open_store, number, error, monkeypatch
):
    def start_slowly(thread):
        monkeypatch.undo()
        thread.start()
        wait_for(lambda: listens(waiting[1]), PATIENCE_S, "the member")
        signal.raise_signal(number)

    monkeypatch.setattr(threading.Thread, "start", start_slowly)
    with pytest.raises(error):
        open_store(*waiting)


@pytest.mark.parametrize("open_store", [blocking.open, open_with_asyncio])
def test_open_fails_if_its_thread_cannot_start(waiting, open_store, monkeypatch):
    def refuse(thread):
        monkeypatch.undo()
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with pytest.raises(RuntimeError, match="can't start new thread"):
        open_store(*waiting)


@pytest.mark.parametrize("open_store", [blocking.open, open_with_asyncio])
def test_open_ends_with_ctrl_c(waiting, open_store):
    other = once_it_listens(waiting[1], to_main_thread(signal.SIGINT))
    with pytest.raises(KeyboardInterrupt):
        open_store(*waiting)
    other.join()


def a_disk_fails(store):
    store._host._fail(DiskFailed("no space left"))


def a_bug(store):
    store.member.reactor.call_soon(lambda: {}["no such key"])


def damage(store):
    store.member.replica.offline("a checksum differs")


ENDS = [
    (a_disk_fails, DiskFailed, "no space left"),
    (a_bug, KeyError, "no such key"),
    (damage, CorruptLog, "a checksum differs"),
]


@pytest.mark.parametrize(("end", "kind", "text"), ENDS)
def test_every_later_error_has_what_ended_the_member(tmp_path, addresses, end, kind, text):
    def raises(error=Closed):
        return pytest.raises(error, match=text)

    with blocking.open(tmp_path, addresses[0]) as store:
        with raises(), store.lock("held") as held, store.watch("quiet") as events:
            store.thread.soon(lambda: end(store.thread.store))
            with raises():
                next(events)
            store.thread.ended.result(PATIENCE_S)
            with raises(LeaseLost):
                held.check()
        for call in (lambda: store.put("a", "1"), store.status, lambda: store.lease(5).__enter__()):
            with raises() as raised:
                call()
            assert isinstance(raised.value.__cause__, kind)


async def test_a_member_that_has_ended_is_logged_and_serves_nothing_stale(
    tmp_path, addresses, monkeypatch, caplog
):
    monkeypatch.setattr("structlog.is_configured", lambda: False)
    with pytest.raises(Closed, match="no space left"):
        async with metadata.open(tmp_path, addresses[0]) as store:
            await store.put("a", "1")
            a_disk_fails(store)
            await trio.sleep_forever()
    for call in (lambda: store.get("a", max_age=math.inf), lambda: store.put("a", "2")):
        with pytest.raises(Closed, match="no space left"):
            await call()
    errors = [each.getMessage() for each in caplog.records if each.levelno == logging.ERROR]
    assert any("the store has ended" in line and "no space left" in line for line in errors)


def test_a_blocking_watch_times_out_and_goes_on(tmp_path, addresses):
    with blocking.open(tmp_path, addresses[0]) as store, store.watch("a", timeout=0.01) as events:
        with pytest.raises(TimeoutError, match=r"no event within 0\.01 s"):
            next(events)
        store.put("a", "1")

        def event():
            try:
                return next(events)
            except TimeoutError:
                return None

        assert wait_for(event, PATIENCE_S, "the event").value == b"1"


FORKS = """
import os, socket, sys, warnings
import metadata.blocking
warnings.simplefilter("ignore", DeprecationWarning)
directory, address = sys.argv[1:]
reading, writing = os.pipe()
with metadata.blocking.open(directory, address) as store:
    host, port = address.split(":")
    with metadata.blocking.connect(address) as client, store.lock("parent") as held:
        client.put("a", "1")
        if not (child := os.fork()):
            os.close(writing)
            os.read(reading, 1)
            try:
                store.get("a")
            except metadata.Closed:
                sys.exit(7)  # through all the blocks of the parent
        held.check()
        assert client.get("a").value == b"1"
assert socket.socket().connect_ex((host, int(port))), "the child listens"
with metadata.blocking.open(directory, address) as store:
    assert store.get("a").value == b"1"
os.close(writing)
assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
"""


def test_a_forked_child_holds_neither_lock_nor_port(tmp_path, addresses):
    command = [sys.executable, "-c", FORKS, tmp_path, addresses[0]]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0, done.stderr


SERVER = """
import metadata.aio
async def app(scope, receive, send):
    await receive()
    try:
        async with metadata.aio.open("data", {0[0]!r}, {0!r}):
            pass
    except metadata.Closed as error:
        await send({{"type": "lifespan.startup.failed", "message": str(error)}})
"""


@pytest.mark.live
def test_uvicorn_exits_on_sigterm_while_a_peer_is_missing(tmp_path, addresses):
    (tmp_path / "server.py").write_text(SERVER.format(addresses))
    command = [sys.executable, "-m", "uvicorn", "--port=0", "server:app"]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as server:
        try:
            wait_for(lambda: listens(addresses[0]), PATIENCE_S, "the member")
            server.terminate()
            assert "has received SIGTERM" in server.communicate(timeout=PATIENCE_S)[1]
        finally:
            server.kill()


def python(program, *arguments):
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


ABANDONS = """
import asyncio, sys, metadata.aio
async def main():
    async with metadata.aio.open(sys.argv[1], sys.argv[2], sys.argv[2:]):
        pass
loop = asyncio.new_event_loop()
loop.call_later(0.01, sys.exit, 7)
try:
    loop.run_until_complete(main())
finally:
    loop.close()
"""


def test_a_loop_that_is_closed_during_open_leaves_no_traceback(tmp_path, addresses):
    done = python(ABANDONS, tmp_path, *addresses)
    assert done.returncode == 7
    assert "Traceback" not in done.stderr


def test_a_member_stays_where_it_was_opened(tmp_path, addresses, monkeypatch):
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path)
    with blocking.open("data", addresses[0], timeout=PATIENCE_S) as store:
        monkeypatch.chdir("elsewhere")
        for _ in range(40):
            store.put("a", bytes(1_000_000))
    assert not list((tmp_path / "elsewhere").iterdir())


GREEDY = """
import contextlib, resource, socket, sys, trio, metadata
async def main():
    async with metadata.open(*sys.argv[1:], timeout=2, sync=False) as store:
        resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
        busy = metadata.Unavailable, metadata.OutcomeUnknown
        with contextlib.ExitStack() as sockets, contextlib.suppress(*busy):
            for _ in range(150):
                with contextlib.suppress(OSError):
                    while True:
                        sockets.enter_context(socket.socket())
                await store.put("a", bytes(1_000_000))
        while True:
            with contextlib.suppress(*busy):
                return await store.put("a", "1")
trio.run(main)
"""


def test_a_member_outlasts_a_program_that_takes_every_free_descriptor(tmp_path, addresses):
    done = python(GREEDY, tmp_path, addresses[0])
    assert done.returncode == 0, done.stderr
    assert "no file descriptors are left" in done.stderr


def replaced_by_a_copy(path):
    shutil.copytree(path.rename(path.with_name("old")), path)


@pytest.mark.parametrize("remove", [shutil.rmtree, replaced_by_a_copy])
@pytest.mark.parametrize("what", ["data", "data/wal"])
def test_a_member_without_its_files_ends(tmp_path, addresses, remove, what):
    with blocking.open(tmp_path / "data", addresses[0]) as store:
        store.put("a", "1")
        remove(tmp_path / what)
        store.thread.ended.result(PATIENCE_S)
        with pytest.raises(Closed, match=str(tmp_path / "data")):
            store.put("a", "2")


def test_only_its_owner_can_read_a_snapshot(tmp_path, member):
    (tmp_path / "saved").touch(0o644)
    with blocking.connect(member) as store:
        store.save(tmp_path / "saved")
    assert (tmp_path / "saved").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("first", ["pass", "import metadata.blocking"])
def test_green_threads_are_told_what_to_do(addresses, first):
    patch = "import gevent.monkey; gevent.monkey.patch_all()"
    done = python(f"{first}; {patch}; import metadata; metadata.blocking.connect({addresses[0]!r})")
    assert "Misconfigured" in done.stderr and "--worker-class gthread" in done.stderr


def test_writes_wait_while_the_reserve_of_descriptors_is_low(tmp_path, addresses, monkeypatch):
    with blocking.open(tmp_path, addresses[0], timeout=PATIENCE_S) as store:
        store.put("a", "1")
        with monkeypatch.context() as patch:
            patch.setattr("raftlog.disk.reserve.Reserve.is_low", True)
            write = store.thread.call(store.thread.store, metadata.Store.put, "a", "2")
            with pytest.raises(TimeoutError):
                write.result(0.2)
            assert store.get("a").value == b"1"
        assert write.result()


GREEDY_FOLLOWER = """
import contextlib, resource, socket, sys, trio, metadata
from raftlog.disk.segment_log import SegmentLog
create = SegmentLog.__init__
SegmentLog.__init__ = lambda self, fs, path, meta, size: create(self, fs, path, meta, 1000)
async def main():
    async with metadata.open(*sys.argv[1:3], sys.argv[3:], timeout=60, sync=False) as store:
        await store.put("joined", "")
        resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
        with contextlib.ExitStack() as sockets:
            with contextlib.suppress(OSError):
                while True:
                    sockets.enter_context(socket.socket())
            print(flush=True)
            await trio.lowlevel.wait_readable(0)
        print((await store.get("a")).version)
trio.run(main)
"""


def test_a_follower_without_descriptors_leaves_the_loop_to_its_program(tmp_path):
    first, second, third = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]
    options, pipe = {"timeout": PATIENCE_S, "sync": False}, subprocess.PIPE
    command = [sys.executable, "-c", GREEDY_FOLLOWER, tmp_path / "3", third, first, second]
    with blocking.open(tmp_path / "1", first, **options) as store:
        store.add_member(second)
        with blocking.open(tmp_path / "2", second, [first], **options):
            store.add_member(third)
            with subprocess.Popen(command, stdin=pipe, stdout=pipe) as follower:
                try:
                    assert follower.stdout.readline()
                    for _ in range(60):
                        store.put("a", bytes(1000))
                    assert follower.communicate(timeout=PATIENCE_S)[0] == b"60\n"
                finally:
                    follower.kill()
