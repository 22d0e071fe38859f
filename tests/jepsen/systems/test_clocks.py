import os
import subprocess
import sys
from pathlib import Path

import pytest

from jepsen.systems.clocks import Clocks

SHOW = "import time; print(time.time()); input(); print(time.time(), time.monotonic())"
HOUR_S = 3600


def test_a_clock_is_wrong_while_its_node_runs(tmp_path: Path) -> None:
    clocks = Clocks(tmp_path)
    why = clocks.prepare()
    if why:
        pytest.skip(why)
    node = subprocess.Popen(
        [sys.executable, "-uc", SHOW],
        env={**os.environ, **clocks.environment(1)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with node:
        assert node.stdin is not None
        assert node.stdout is not None
        before = float(node.stdout.readline())
        clocks.set(1, -HOUR_S)
        assert not clocks.was_wrong(1)
        node.stdin.write("\n")
        node.stdin.flush()
        after, monotonic = map(float, node.stdout.readline().split())
    assert after < before < after + 2 * HOUR_S
    assert monotonic < before
    assert clocks.was_wrong(1)
    clocks.set(1, 0)
    assert not clocks.was_wrong(1)
