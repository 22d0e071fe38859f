"""A member of the store as a process of `quorate meta serve`."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cli.exits import ExitCode
from tests.kits.store.ports import free_ports

QUORATE = [sys.executable, "-m", "cli.main", "meta"]


def free_address() -> str:
    return f"127.0.0.1:{free_ports(1)[0]}"


@contextmanager
def served(directory: Path, address: str, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    """`serve` as a process that ends in good order."""
    command = [*QUORATE, "serve", "-d", str(directory), "-a", address, "-o", "json", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as member:
        try:
            assert member.stdout is not None
            assert json.loads(member.stdout.readline())["address"] == address
            yield member
            member.terminate()
            assert member.wait(30) == ExitCode.OK
        finally:
            member.kill()
