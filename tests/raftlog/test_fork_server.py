"""A forked process is like one that was started anew, and the server's failure stops nobody."""

import json
import subprocess
import sys

import pytest

from raftlog import launcher
from raftlog.fork_server import ForkServer
from tests.kits.live.cluster import ROOT, exists
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60
SUPERVISOR = """
import json, os, random, resource, signal, sys, threading, time
from pathlib import Path
from raftlog import launcher, system
from raftlog.fork_server import ForkServer

def children():
    return Path(f"/proc/self/task/{{os.getpid()}}/children").read_text().split()

{before}
server = ForkServer()
server.launch(lambda: {preload})
if sys.argv[1] == "child":
    resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[2]), 200))
    print(json.dumps({{
        "leads": os.getsid(0) == os.getpid(),
        "random": random.random(),
        "descriptors": len(os.listdir("/proc/self/fd")) - 1,
        "directory": os.getcwd(),
    }}))
    os.read(0, 1)
    sys.exit(7)

folder = Path(sys.argv[1])

def start(limit):
    return server.start(launcher.quorate("child", str(limit)), folder / f"{{limit}}.log", folder)

def output(limit):
    for _ in range(3000):
        if text := (folder / f"{{limit}}.log").read_text().strip():
            return json.loads(text)
        time.sleep(0.01)

{body}
"""


def supervise(folder, body, before="", preload="None"):
    script = SUPERVISOR.format(before=before, preload=preload, body=body)
    command = [sys.executable, "-c", script, str(folder)]
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=PATIENCE_S, check=False
    )


def test_each_process_is_a_child_with_its_own_state(tmp_path):
    body = """
threading.Thread(target=time.sleep, args=(60,), daemon=True).start()
first, second = start(100), start(150)
assert {str(first.pid), str(second.pid)} <= set(children())
said = [output(100), output(150)]
limits = [resource.prlimit(each.pid, resource.RLIMIT_NOFILE)[0] for each in (first, second)]
shown = system.describe(first.pid).arguments
first.stdin.close()
second.send_signal(signal.SIGKILL)
print(json.dumps([said, limits, shown, first.wait(30), second.wait(30)]))
"""
    done = supervise(tmp_path, body, before="os.set_inheritable(os.open('.', os.O_RDONLY), True)")
    assert done.stderr == ""
    said, limits, shown, *statuses = json.loads(done.stdout)
    assert len({each.pop("random") for each in said}) == 2
    expected = {"leads": True, "descriptors": 3, "directory": str(tmp_path)}
    assert said == [expected] * 2
    assert (limits, statuses) == ([100, 150], [7, -9])
    assert shown == launcher.quorate("child", "100")


def test_nothing_outlives_a_killed_supervisor(tmp_path):
    body = "child = start(100); print(*children(), flush=True); os.kill(os.getpid(), 9)"
    pids = [int(each) for each in supervise(tmp_path, body).stdout.split()]
    assert len(pids) == 2
    wait_for(lambda: not any(map(exists, pids)), PATIENCE_S, "their end")


THREAD = "threading.Thread(target=time.sleep, args=(60,), daemon=True).start()"


@pytest.mark.parametrize(
    "trouble",
    [{"before": THREAD}, {"preload": THREAD}, {"preload": "1 / 0"}, {"preload": "os._exit(3)"}],
    ids=["supervisor with a thread", "server with a thread", "failed import", "ended server"],
)
def test_without_a_sound_server_the_caller_starts_the_process(tmp_path, trouble):
    done = supervise(tmp_path, "print(start(100), server.is_running, children())", **trouble)
    assert (done.stdout, done.stderr) == ("None False []\n", "")


def test_a_command_with_a_wrapper_is_not_forked(tmp_path):
    body = "print(server.start(['nice', *launcher.quorate()], folder / 'log'), server.is_running)"
    assert supervise(tmp_path, body).stdout == "None True\n"


def test_a_program_that_has_launched_no_server_is_never_forked(tmp_path):
    assert ForkServer().start(launcher.quorate("--version"), tmp_path / "log") is None
