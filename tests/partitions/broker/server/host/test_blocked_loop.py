"""The thread that disconnects clients while the event loop is blocked in a file operation."""

import os
import socket
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio
import trio.testing

from partitions.broker.server.host import blocked_loop
from raftlog.disk.fs import OsFile
from raftlog.host.forks import keep_from_children

LIMIT_S = 60


def connected(stack, listener):
    near = stack.enter_context(socket.create_connection(listener.getsockname(), LIMIT_S))
    listener.setblocking(True)
    return near, stack.enter_context(keep_from_children(listener.accept()[0]))


def works(near, far):
    far.send(b"x")
    return near.recv(1) == b"x"


@pytest.mark.parametrize(
    ("in_file", "has_peers", "advances"),
    [(True, True, False), (False, True, False), (True, False, False), (True, True, True)],
)
def test_clients_are_disconnected_only_by_a_file_operation_that_blocks_one_of_several_brokers(
    monkeypatch, tmp_path, in_file, has_peers, advances
):
    monkeypatch.setattr(blocked_loop, "LOOK_S", 0.001)
    monkeypatch.setattr(blocked_loop, "REFUSE_S", 0.001)
    monkeypatch.setattr(blocked_loop, "BUSY_SHARE", float("inf"))
    gate, stack, calls, late = threading.Lock(), ExitStack(), [], []
    file = OsFile(str(tmp_path / "file"), create=True)
    stack.callback(file.close)
    ours, other = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
    client, peer = connected(stack, ours), connected(stack, other)
    gate.acquire()

    def progress():
        is_waiting = not in_file or blocked_loop.file_operation(loop)
        if is_waiting and len(calls) < 100:
            calls.append(None)
            if len(calls) == 50:
                late.append(socket.create_connection(ours.getsockname(), LIMIT_S))
            if len(calls) == 100:
                gate.release()
        return len(calls) * advances

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch.run)
            await trio.testing.wait_all_tasks_blocked()
            with monkeypatch.context() as patch:
                patch.setattr(os, "ftruncate", gate.acquire)  # like a system call, it has no frame
                file.truncate(LIMIT_S) if in_file else gate.acquire(timeout=LIMIT_S)
            nursery.cancel_scope.cancel()

    loop = threading.get_ident()
    watch = blocked_loop.BlockedLoopWatch([ours], progress, lambda: has_peers)
    with stack:
        trio.run(main)
        stack.enter_context(late[0])
        assert works(*peer)
        if in_file and has_peers and not advances:
            assert client[0].recv(1) == late[0].recv(1) == b""
            assert client[1].fileno() >= 0
        else:
            assert works(*client)


def test_the_modules_of_file_operations_have_frames():
    root = Path(__file__).parents[5]
    compiled = (root / "packaging/compiler/modules.txt").read_text().split()
    for name in blocked_loop.FILE_MODULES:
        assert name not in compiled and (root / f"{name.replace('.', '/')}.py").exists()
