"""The main job in processes that lack all that only Linux has."""

import subprocess
import sys

import pytest

from tests.platforms import job


def run(directory, only):
    """Returns the kinds of syncs."""
    syncs = directory / "syncs"
    variables = {"PYTHONPATH": str(job.HERE / "portable"), "SYNCS": str(syncs)}
    done = job.run(sys.executable, directory, only, **variables)
    assert done.returncode == 0, done.stdout
    return set(syncs.read_text().split())


@pytest.mark.live
def test_brokers_with_tls_the_fixture_and_the_store(tmp_path):
    assert run(tmp_path, "not restart and not faults") == {"F_FULLFSYNC"}


@pytest.mark.soak
def test_a_restart_and_the_faults_of_the_fixture(tmp_path):
    assert run(tmp_path, "restart or faults") == {"F_FULLFSYNC"}


WINDOWS = """
import sys, subprocess, pytest, click
sys.platform = "win32"
sys.modules.update(fcntl=None, resource=None, termios=None, pwd=None, grp=None)
"""


@pytest.mark.parametrize(
    "entry",
    [
        "from importlib.metadata import entry_points as e\n"
        "sys.exit(e(group='console_scripts')['quorate'].load()())",
        "import raftlog.system",
    ],
)
def test_windows_is_told_to_use_wsl(entry):
    command = [sys.executable, "-c", WINDOWS + entry, "dev"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert "needs WSL" in done.stderr.splitlines()[-1]
    assert "raftlog" in entry or done.stderr.count("\n") == 1


def test_the_plugin_loads_on_windows():
    code = "from importlib.metadata import entry_points as e; e(group='pytest11')['quorate'].load()"
    subprocess.run([sys.executable, "-c", WINDOWS + code], check=True)
