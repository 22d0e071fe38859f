"""Faults reach all processes of a node, and no others."""

import os
import signal
import sys
from pathlib import Path

import pytest

from jepsen.adapter import Processes
from jepsen.hosts import process_tree
from tests.kits.live.waiting import wait_for

NODE = """
import os, sys
def stay(name):
    os.execve("/bin/sh", ["sh", "-c", f"echo $$ >{sys.argv[1]}.{name}; exec sleep 600"], {})
if os.fork() == 0:
    os.setsid()
    stay("child")
if os.fork() == 0:
    os.setsid()
    os._exit(0) if os.fork() else stay("orphan")
os.wait()
stay("first")
"""
NAMES = ("first", "child", "orphan")
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the test reads /proc")


class Forking(Processes):
    def command(self, node):
        return [sys.executable, "-IS", "-c", NODE, str(node)]

    def pids_of(self, node):
        paths = [self.directory / f"{node}.{name}" for name in NAMES]
        wait_for(lambda: all(path.exists() and path.read_text() for path in paths), 60, "the node")
        return [int(path.read_text()) for path in paths]


def states(pids):
    def state(pid):
        try:
            letter = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        except OSError:
            return "down"
        return {"T": "paused", "Z": "down", "X": "down"}.get(letter, "running")

    return [state(pid) for pid in pids]


@pytest.fixture
def system(tmp_path):
    system = Forking(tmp_path, nodes=(1, 2))
    system.heal()
    yield system
    system.stop()


def test_children_in_other_sessions_and_orphans_are_paused_and_killed(system):
    one, other = system.pids_of(1), system.pids_of(2)
    for fault, state in (system.pause, "paused"), (system.resume, "running"), (system.kill, "down"):
        fault(1)
        wait_for(lambda state=state: states(one) == [state] * 3, 60, state)
        assert (system.process_state(1), states(other)) == (state, ["running"] * 3)


def test_a_node_runs_while_any_of_its_processes_does(system):
    pids = system.pids_of(1)
    system.pause(1)
    os.kill(pids[-1], signal.SIGCONT)
    assert system.process_state(1) == "running"


def test_what_a_crashed_node_has_left_is_killed_before_its_restart(system):
    first, *left = system.pids_of(1)
    os.kill(first, signal.SIGKILL)
    wait_for(system.ended, 60, "the crash")
    system.heal()
    assert states(left) == ["down"] * 2


def test_paused_children_end_with_a_run_that_is_killed(tmp_path):
    system = Forking(tmp_path, nodes=(1,))
    system.heal()
    pids = system.pids_of(1)
    system.pause(1)
    system._reaper.close()  # its input ends, as at the death of this process
    assert states(pids) == ["down"] * 3
    assert system.ended()


def test_ps_finds_the_descendants(system, monkeypatch):
    first, child, _ = system.pids_of(1)
    with monkeypatch.context() as patch:
        patch.setattr(process_tree, "_read", lambda path: "")
        system.pause(1)
        assert system.process_state(1) == "paused"
    wait_for(lambda: states([first, child]) == ["paused"] * 2, 60, "the pause")
