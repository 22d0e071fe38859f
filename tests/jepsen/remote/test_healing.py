"""However a run ends during a pause and a cut, nothing of it stays on the machines."""

import signal
import subprocess
import time
from contextlib import contextmanager
from itertools import islice
from pathlib import Path

import pytest

from jepsen.links.links import CLIENT
from raftlog import launcher
from tests.kits.live import waiting
from tests.kits.programs.sshd import PATIENCE_S

pytestmark = pytest.mark.soak


def wait_for(look, timeout_s, what):
    """Each look starts several processes."""

    def seldom():
        time.sleep(0.3)  # between two looks
        return look()

    waiting.wait_for(seldom, timeout_s, what)


def is_cut(cluster, node):
    return "expires" in cluster.run(node, "nft list ruleset")


@contextmanager
def frozen(cluster, *options):
    """A run, in the middle of its fault."""
    arguments = ["--system=service:Service", "--workload=service:Words", "--rate=10"]
    arguments += ["--nemesis=freeze:one", "--each=600", "--username=admin"]
    arguments += [
        f"--nodes={','.join(cluster.addresses.values())}",
        f"--store={cluster.home}/store",
    ]
    with subprocess.Popen(
        launcher.quorate("jepsen", "run", *arguments, *options),
        cwd=Path(__file__).parent,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as run:
        try:
            wait_for(lambda: run.poll() is not None or is_cut(cluster, 1), PATIENCE_S, "a cut")
            assert run.poll() is None, run.stdout.read()
            wait_for(lambda: is_cut(cluster, 2), PATIENCE_S, "the other side of the cut")
            states = [state for node in (1, 2) for state, _ in cluster.processes(node).values()]
            assert states.count("T") == 2
            yield run
        finally:
            run.kill()


def wait_until_clean(cluster):
    wait_for(lambda: not cluster.traces(1) + cluster.traces(2), PATIENCE_S, "clean machines")


def agent(cluster, node):
    (pid,) = [pid for pid, (_, line) in cluster.processes(node).items() if "-ISB" in line]
    return pid


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda each: each.name)
def test_an_interrupted_controller_heals_before_it_ends(pair, number):
    with frozen(pair) as run:
        run.send_signal(number)
        said, _ = run.communicate(timeout=PATIENCE_S)
    assert "interrupted" in said and "Traceback" not in said
    assert pair.traces(1) == pair.traces(2) == []
    assert (pair.home / "store/latest/1-own.log").read_text() == "started\n"


def test_a_killed_controller(pair):
    with frozen(pair, "--ssh-timeout=3600") as run:
        run.kill()
        wait_until_clean(pair)


def test_a_controller_that_hangs(pair):
    with frozen(pair, "--ssh-timeout=10") as run:
        run.send_signal(signal.SIGSTOP)
        wait_until_clean(pair)
        run.send_signal(signal.SIGCONT)
        assert " is lost: " in run.communicate(timeout=PATIENCE_S)[0]


def test_a_lost_connection(pair):
    with frozen(pair, "--ssh-timeout=10") as run:
        pair.switch.disturb("cut", [(1, CLIENT), (CLIENT, 1)])
        said, _ = run.communicate(timeout=PATIENCE_S)
        wait_until_clean(pair)
    assert f"quorate: {pair.addresses[1]} is lost: no answer for 10 s" in said
    assert run.returncode == 255 and "Traceback" not in said
    assert (pair.home / "store/latest/1.log").read_text() == "arguments []\n"


def test_a_killed_agent_leaves_only_its_directory(pair):
    with frozen(pair, "--ssh-timeout=3600") as run:
        pair.run(1, f"kill -9 {agent(pair, 1)}")
        assert "is lost: the connection was closed" in run.communicate(timeout=PATIENCE_S)[0]
        wait_for(lambda: len(pair.traces(1)) == 1, PATIENCE_S, "the guard and the reaper")
    assert pair.traces(1)[0].startswith("quorate-jepsen-") and pair.traces(2) == []


def test_the_kernel_ends_the_cut_of_an_agent_that_hangs(pair):
    with frozen(pair, "--ssh-timeout=10") as run:
        pid = agent(pair, 1)
        pair.run(1, f"kill -STOP {pid}")
        wait_for(lambda: not is_cut(pair, 1), PATIENCE_S, "the end of the cut")
        assert run.wait(PATIENCE_S) == 255
        pair.run(1, f"kill -CONT {pid}")
        wait_until_clean(pair)


def test_a_cut_lasts_longer_than_the_timeout(pair):
    with frozen(pair, "--ssh-timeout=10") as run:
        progress = (line for line in run.stdout if "  [node " in line)  # every two seconds
        assert len(list(islice(progress, 11))) == 11
        assert run.poll() is None and is_cut(pair, 1) and is_cut(pair, 2)
