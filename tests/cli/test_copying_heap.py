"""A copier's memory, in a process of its own."""

import platform
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import threading
import trio
from cli.copying.running import run
from raftlog.system import memory_used, trim_heap

def upload():
    part = b"x" * (8 << 20)
    together.wait()

run(trio.lowlevel.checkpoint)
before, together = memory_used().resident, threading.Barrier(4)
threads = [threading.Thread(target=upload) for _ in range(4)]
for each in threads:
    each.start()
for each in threads:
    each.join()
trim_heap()
print((memory_used().resident - before) >> 20)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the allocator is not glibc's")
def test_a_trim_gives_back_what_threads_have_freed():
    kept_mib = subprocess.check_output(
        [sys.executable, "-c", PROGRAM], cwd=Path(__file__).parents[2]
    )
    assert int(kept_mib) < 16
