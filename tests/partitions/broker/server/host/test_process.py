"""A broker's process: failures that nobody foresaw, and the memory of its threads."""

import platform
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from partitions.broker.server.host.process import EXIT_BROKEN, _set_peers
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import Properties, Voter, write_properties

ROOT = Path(__file__).resolve().parents[5]
DIRECTORY = b"d" * 16

BROKER = """
import os, sys
from cli.commands import broker
from partitions.broker.server.host import process
{hook}
process.Notifier.watch = start
settings = {{
    "node.id": "1", "log.dirs": sys.argv[1], "wal.part.bytes": "1048576",
    "listeners": "PLAINTEXT://127.0.0.1:0", "peer.listener": "127.0.0.1:0",
}}
os.dup2(os.pipe()[0], 0)
overrides = ["--set=" + "=".join(each) for each in settings.items()]
broker.start(["--stop-with-stdin", *overrides])
"""
BREAK = """
def fault(*args):
    raise {error}

def start(self, reactor, stands):
    {how}
"""
READ_IN_THREADS = """
import ctypes, threading
from raftlog.system import memory_used, trim_heap

def read(together):
    data = b"x" * (4 << 20)
    together.wait()

def start(self, reactor, stands):
    before, together = memory_used().resident, threading.Barrier(8)
    threads = [threading.Thread(target=read, args=[together]) for _ in range(8)]
    for each in threads:
        each.start()
    for each in threads:
        each.join()
    trim_heap()
    print((memory_used().resident - before) >> 20, file=sys.stderr, flush=True)
    ctypes.CDLL(None).malloc_stats()
    os._exit(0)
"""


def run_broker(tmp_path, hook):
    voter = Voter(1, DIRECTORY, "127.0.0.1", 1)
    properties = Properties("test", 1, DIRECTORY, (voter,), formatting=b"f" * 16)
    write_properties(OsFileSystem(tmp_path), properties)
    return subprocess.run(
        [sys.executable, "-c", BROKER.format(hook=hook), str(tmp_path)],
        capture_output=True,
        text=True,
        cwd=ROOT,
        timeout=60,
        check=False,
    )


@pytest.mark.parametrize(
    ("how", "error"),
    [
        ("reactor.call_soon(fault)", "OSError(28, 'No space left')"),
        ("reactor.call_at(reactor.now_us() + 1000, fault)", "KeyError('unforeseen')"),
    ],
)
def test_it_ends_and_says_why(tmp_path: Path, how: str, error: str) -> None:
    done = run_broker(tmp_path, BREAK.format(how=how, error=error))
    assert done.returncode == EXIT_BROKEN, done.stderr
    assert "broker stops" in done.stdout
    assert "in fault" in done.stdout, "the traceback"


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the allocator is not glibc's")
def test_threads_do_not_keep_the_memory_of_their_largest_read(tmp_path):
    kept_mib, statistics = run_broker(tmp_path, READ_IN_THREADS).stderr.split("\n", 1)
    assert statistics.count("Arena ") == 1
    assert int(kept_mib) < 12


def test_a_removed_broker_is_dialled_no_more_unless_it_is_connected():
    forgotten, connected, dialled = [], [2], {0, 1}
    mesh = SimpleNamespace(set_peers=len, forget=forgotten.append, connected=lambda: connected)
    _set_peers(mesh, dialled, {1: "b:9", 2: "c:9", 3: "d:9"})
    assert forgotten == [0], "an initial voter that was removed before this start"
    _set_peers(mesh, dialled, {1: "b:9"})
    assert forgotten == [0, 3]
    connected.clear()
    _set_peers(mesh, dialled, {1: "e:9"})
    assert forgotten == [0, 3, 2]
