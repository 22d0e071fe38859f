"""Deadlines beside an adapter's own threads and children. Each script needs a process."""

import subprocess
import sys

import pytest

from tests.kits.live.cluster import ROOT

pytestmark = pytest.mark.guard

IMPORTS = """
import atexit, os, signal, threading, time
from concurrent.futures import ThreadPoolExecutor
from jepsen.plugins import deadlines
deadlines.GRACE_S = 1
pool = ThreadPoolExecutor()
"""
SIGNALLED_CHILD = """
def start():
    if not os.fork():
        signal.raise_signal(signal.SIGTERM)
    os.wait()
    time.sleep(2)
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
deadlines.in_main_thread("start()", 60, start)
"""
SLOW_CLEANUP = """
deadlines.limit_exit(7, [pool.submit(threading.current_thread).result()])
atexit.register(time.sleep, 2)
"""
HANGING_POOL = """
deadlines.in_thread("leader()", 60, lambda: pool.submit(time.sleep, 600))
deadlines.limit_exit(7, set(threading.enumerate()) - {threading.main_thread()})
"""


@pytest.mark.parametrize(
    ("script", "code"),
    [(SIGNALLED_CHILD, 0), (SLOW_CLEANUP, 0), (HANGING_POOL, 7)],
    ids=["signalled child", "slow cleanup", "hanging pool"],
)
def test_only_a_process_that_hangs_is_ended(script, code):
    command = [sys.executable, "-c", IMPORTS + script]
    assert subprocess.run(command, cwd=ROOT, timeout=60, check=False).returncode == code
