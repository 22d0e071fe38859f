"""Built-in systems run on other machines, and each fault shows its effect there."""

import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from raftlog import launcher
from tests.kits.programs.sshd import open_cluster

pytestmark = pytest.mark.soak
RUN_S = 600.0


def check_run(cluster, user, faults, *options):
    nodes = ",".join(f"{user}@{each}" for each in cluster.addresses.values())
    arguments = [
        f"--nodes={nodes}",
        f"--nemesis={faults}",
        "--each=6",
        "--rate=20",
        "--output=json",
    ]
    done = subprocess.run(
        launcher.quorate("jepsen", "run", *arguments, *options),
        cwd=cluster.home,
        capture_output=True,
        text=True,
        timeout=RUN_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    effects = json.loads(done.stdout)["effects"]
    assert [each["had_effect"] for each in effects] == [True] * len(faults.split(",")), effects
    assert not any(map(cluster.traces, cluster.addresses))


def test_quorate_installed_at_another_path(home):
    command = shlex.join(["/run/venv/bin/python", *launcher.quorate()[1:]])
    script = shlex.quote(f'#!/bin/sh\nexec {command} "$@"')
    with open_cluster(home, 3) as cluster:
        for node in cluster.addresses:
            cluster.run(
                node,
                f"mkdir /run/venv; mount --bind {sys.prefix} /run/venv\n"
                f"mount -t tmpfs tmpfs {sys.prefix}; mount -t tmpfs tmpfs /usr/local/sbin\n"
                f"cd /usr/local/sbin; printf %s {script} > quorate; chmod +x quorate",
            )
        check_run(cluster, "root", "partition:one,replace", "--system=quorate")


@pytest.mark.skipif(
    not (shutil.which("initdb") or any(Path("/usr/lib/postgresql").glob("*/bin/initdb"))),
    reason="PostgreSQL is not installed",
)
def test_postgres_with_its_children(machine):
    check_run(machine, "admin", "pause,kill", "--system=postgres", "--sudo")
