"""Builds wheels of the project."""

import os
import subprocess

import pytest
from hatchling.builders.wheel import WheelBuilder

from raftlog import launcher
from tests.kits.live.cluster import ROOT

PATIENCE_S = 300


def run(*command, cwd="/", patience_s=PATIENCE_S, **variables):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "PYTEST"))}
    done = subprocess.run(
        command,
        cwd=cwd,
        env=inherited | variables,
        capture_output=True,
        text=True,
        timeout=patience_s,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def build(folder, kind):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(launcher.compiled.VARIABLE, "0")  # compiling takes minutes
        (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(folder), versions=[kind])
    return wheel
