"""Runs etcd's own commands."""

import os
import subprocess

from tests.kits.store import real_etcd as etcd


def run(program: str, *arguments: object) -> str:
    """The output of etcdctl or etcdutl."""
    environment = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")}
    command = [str(etcd.PROGRAM.with_name(program)), *map(str, arguments)]
    return subprocess.run(command, env=environment, check=True, capture_output=True).stdout.decode()
