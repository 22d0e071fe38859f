"""A test that hangs is named, and its fixtures are cleaned up."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

HANGING = """
import signal, threading, pytest, trio
from hypothesis import given, strategies

def hasten_the_limit():
    if signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, 0.05)

@pytest.fixture(autouse=True, scope="session")
def cluster():
    yield
    print("cleaned", "up")

@pytest.fixture
def stuck():
    yield
    hasten_the_limit()
    threading.Event().wait()

@pytest.mark.trio
async def test_trio():
    hasten_the_limit()
    await trio.sleep_forever()

@given(strategies.integers())
def test_property(number):
    hasten_the_limit()
    threading.Event().wait()

def test_teardown(stuck):
    assert False
"""


@pytest.mark.parametrize("name", ["test_trio", "test_property", "test_teardown"])
def test_a_hanging_test_is_interrupted(name, tmp_path):
    (tmp_path / "test_it.py").write_text(HANGING)
    options = ["-s", "-p", "tests.conftest", "--timeout=900", f"{tmp_path}/test_it.py::{name}"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=Path(__file__).parents[1],
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode != 0
    assert f"{name} has not ended within 900 s" in done.stdout
    assert "cleaned up" in done.stdout
