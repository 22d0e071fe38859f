"""What this machine does without a broker: round trips and transfers on loopback, writes, syncs."""

import os
import signal
import socket
import struct
import tempfile
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path

from bench.client import percentiles
from bench.cluster import cpu_of

SYNCS, TRIPS = 300, 3000
REPLICAS = 3
MESSAGE = b"x" * 200
MIB = 1 << 20
WRITTEN_MIB = 16
_TIMES = struct.Struct("dd")

Server = Callable[[socket.socket], object]


@contextmanager
def _forked(serve: Server) -> Iterator[tuple[socket.socket, int]]:
    """A connection over loopback TCP to a new process that serves it, and that process's id."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ours = socket.create_connection(listener.getsockname())
        theirs, _ = listener.accept()
    with ours:
        with theirs:
            for end in (ours, theirs):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if not (child := os.fork()):
                try:
                    ours.close()
                    serve(theirs)
                except Exception:
                    traceback.print_exc()
                finally:
                    os._exit(0)
        try:
            yield ours, child
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)


@contextmanager
def _several(servers: Iterable[Server]) -> Iterator[list[socket.socket]]:
    with ExitStack() as stack:
        yield [stack.enter_context(_forked(serve))[0] for serve in servers]


def _answer(connection: socket.socket) -> bytes:
    if not (data := connection.recv(4096)):
        raise ConnectionError("a process of the reference has ended")
    return data


def _trips(connection: socket.socket) -> list[float]:
    took = []
    for _ in range(TRIPS):
        begin = time.perf_counter()
        connection.sendall(MESSAGE)
        _answer(connection)
        took.append(time.perf_counter() - begin)
    return took


def round_trip() -> dict[str, float]:
    """A 200-byte echo between two processes."""

    def echo(connection: socket.socket) -> None:
        while data := connection.recv(4096):
            connection.sendall(data)

    with _forked(echo) as (connection, _):
        return percentiles(_trips(connection))


def request_cost_us(directory: Path) -> float:
    """The processor time in which a process receives a message, appends it to a file for each
    replica, and answers. Many requests can share a sync and the messages between brokers."""

    def append(connection: socket.socket) -> None:
        files = [_new_file(directory) for _ in range(REPLICAS)]
        while data := connection.recv(4096):
            for file in files:
                os.write(file, data)
            connection.sendall(data)

    with _forked(append) as (connection, pid):
        _trips(connection)  # the start of the process is over then
        before = cpu_of(pid)
        _trips(connection)
        return 1e6 * (cpu_of(pid) - before) / TRIPS


def _new_file(directory: Path, mib: int = 0) -> int:
    """A file of this size without a name. It is gone when the process ends."""
    file, path = tempfile.mkstemp(dir=directory)
    os.unlink(path)
    for _ in range(mib):
        os.write(file, bytes(MIB))
    return file


def concurrent_fdatasync(directory: Path) -> dict[str, float]:
    """Three processes sync at the same moment; the time until the second one is done."""

    def sync(connection: socket.socket) -> None:
        file = _new_file(directory, 1)
        os.fsync(file)
        while connection.recv(1):
            begin = time.monotonic()
            os.pwrite(file, MESSAGE, 0)
            os.fdatasync(file)
            connection.sendall(_TIMES.pack(begin, time.monotonic()))

    with _several([sync] * REPLICAS) as connections:
        rounds = [zip(*_times(connections), strict=True) for _ in range(1 + SYNCS)]
    return percentiles([sorted(ends)[1] - min(begins) for begins, ends in rounds[1:]])


def _times(connections: list[socket.socket]) -> list[tuple[float, ...]]:
    """Let each process work once. Returns when each began and ended."""
    for connection in connections:
        connection.sendall(b"g")
    return [_TIMES.unpack(_answer(connection)) for connection in connections]


def plain_writers(directory: Path, seconds: float) -> float:
    """The bytes a second that each of three processes makes durable, if it overwrites a file in
    pieces of 1 MiB, and syncs after each."""

    def write(connection: socket.socket) -> None:
        file, piece = _new_file(directory, WRITTEN_MIB), os.urandom(MIB)
        os.fsync(file)
        while connection.recv(1):
            begin = time.monotonic()
            for number in range(WRITTEN_MIB):
                os.pwrite(file, piece, number * MIB)
                os.fdatasync(file)
            connection.sendall(_TIMES.pack(begin, time.monotonic()))

    with _several([write] * REPLICAS) as connections:
        _times(connections)  # all files are there then
        begin, passes = time.monotonic(), 0
        while not passes or time.monotonic() < begin + seconds:
            _times(connections)
            passes += 1
        return passes * WRITTEN_MIB * MIB / (time.monotonic() - begin)


def transfer(directory: Path, total_mib: int, response_mib: int, seconds: float) -> float:
    """The bytes a second that three threads receive from three processes, which answer each request
    with `sendfile` from the page cache. Together they have files of `total_mib`."""
    size, own_mib = response_mib * MIB, total_mib // REPLICAS

    def send(connection: socket.socket) -> None:
        file = _new_file(directory, own_mib)
        places = cycle(range(0, own_mib * MIB - size + 1, size))
        while connection.recv(1):
            at, sent = next(places), 0
            while sent < size:
                sent += os.sendfile(connection.fileno(), file, at + sent, size - sent)

    def receive(end: float, connection: socket.socket) -> int:
        buffer, count = bytearray(size), 0
        while not count or time.monotonic() < end:
            connection.sendall(b"g")
            if connection.recv_into(buffer, size, socket.MSG_WAITALL) < size:
                raise ConnectionError("a process of the reference has ended")
            count += size
        return count

    with _several([send] * REPLICAS) as connections, ThreadPoolExecutor(REPLICAS) as pool:
        list(pool.map(partial(receive, 0.0), connections))  # all files are there then
        begin = time.monotonic()
        count = sum(pool.map(partial(receive, begin + seconds), connections))
        return count / (time.monotonic() - begin)
