"""Whole runs with an adapter that hangs or fails, each in its own process and with short limits."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from jepsen.live import runs
from tests.kits.isolation import python_path
from tests.kits.live.cluster import ROOT
from tests.kits.live.waiting import wait_for
from tests.kits.soak import guards

pytestmark = pytest.mark.live

ADAPTER = """
import contextlib, itertools, os, signal, sqlite3, threading, time
from pathlib import Path
from jepsen.plugins import deadlines
from jepsen.adapter import Failed, Processes
from jepsen.live import adapter_calls, leaders

deadlines.GRACE_S = leaders.ASK_S = 2
adapter_calls.BASE_S = 600 if "ctrl_c" in "HOW" else 5
ids = itertools.count()

def hang():
    time.sleep(600)

def fail():
    threading.Thread(target=hang).start()
    raise OSError("no route")

def resist():
    while True:
        with contextlib.suppress(BaseException):
            hang()

def ctrl_c():
    with contextlib.suppress(BaseException):
        os.kill(os.getpid(), signal.SIGINT)
        hang()
    resist()

class Ids(Processes):
    kinds = ["unique-ids"]

    def command(self, node):
        return ["sleep", "600"]

    def _start(self, node):
        super()._start(node)
        Path(f"{self._running[node].pid}.pid").touch()

    def start(self):
        signal.signal(signal.SIGHUP, signal.SIG_DFL)  # This needs the main thread.
        self.database = sqlite3.connect(":memory:")
        self.heal()

    def stop(self):
        self.database.close()  # This needs the thread of `start`.
        super().stop()

    def client(self, kind, node):
        return self

    def invoke(self, f, value):
        return next(ids)

    def close(self):
        pass

class Broken(Ids):
    def METHOD(self, *arguments):
        if "METHOD" == "start":
            super().start()
        HOW()
"""
CASES = [
    ("leader", "hang", 0, "did not return within"),
    ("stop", "fail", 0, "stop() raised OSError: no route"),
    ("pause", "hang", 2, "call for the fault pause:one did not return"),
    ("pause", "ctrl_c", 130, ""),
    ("stop", "resist", 0, "stop() did not return"),
    ("leader", "fail", 0, "raised OSError: no route"),
    ("stop", "hang", 0, "stop() did not return"),
    ("ended", "hang", 2, "ended() did not return"),
    ("start", "hang", 255, "start() did not return"),
    ("__init__", "hang", 255, "constructor did not return"),
    ("start", "ctrl_c", 130, ""),
    ("leader", "ctrl_c", 130, ""),
]


def is_running(pid):
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except OSError:
        return False


@pytest.mark.parametrize("case", guards(5, CASES), ids=lambda case: "-".join(case[:2]))
def test_the_run_and_its_nodes_end(tmp_path, case):
    method, how, code, said = case
    (tmp_path / "ids.py").write_text(ADAPTER.replace("METHOD", method).replace("HOW", how))
    options = (
        "--system ids:Broken --nemesis pause:one --each 1 --pace 5 --rate 50 --start-timeout 1"
    )
    done = subprocess.run(
        [Path(sys.executable).with_name("quorate"), "jepsen", "run", *options.split()],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": python_path(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == code, done.stdout + done.stderr
    report = runs.draw(tmp_path / "store" / "latest").decode()
    assert said in report
    assert ('href="1.log"' in report) == (method != "__init__")
    assert ("stop failed" in report) == (method == "stop")
    for text in (report, done.stderr):
        assert ("a fault may still be in force: pause" in text) == (method == "pause")
    pids = [each.stem for each in tmp_path.glob("*.pid")]
    assert pids or method == "__init__"
    wait_for(lambda: not any(map(is_running, pids)), 60, "the end of the nodes")
