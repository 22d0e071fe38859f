"""Runs `quorate` as a process."""

import os
import subprocess
import sys
from dataclasses import dataclass

from tests.kits.live.cluster import ROOT

COMMAND_S = 120.0


@dataclass(frozen=True, slots=True)
class Result:
    """What a command left behind."""

    code: int
    out: str
    err: str


def command(bootstrap: str, *arguments: str, stdin: bytes = b"", **variables: str) -> Result:
    """Run `quorate` with these environment variables."""
    done = subprocess.run(
        [sys.executable, "-m", "cli.main", *arguments, "-b", bootstrap],
        env={**os.environ, **variables},
        input=stdin,
        capture_output=True,
        cwd=ROOT,
        timeout=COMMAND_S,
        check=False,
    )
    return Result(done.returncode, done.stdout.decode(), done.stderr.decode())
