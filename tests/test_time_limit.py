"""A test that hangs is named, and its fixtures are cleaned up."""

import runpy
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


IN_C = """
import ctypes, signal

def test_in_a_library():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
    ctypes.PyDLL(None).sleep(600)  # This keeps the GIL.
"""


@pytest.mark.guard
def test_a_test_that_cannot_be_interrupted_ends_its_process_and_is_named(tmp_path):
    (tmp_path / "test_it.py").write_text(IN_C)
    limit = runpy.run_path(str(Path(__file__).parents[1] / ".ci/checks.py"))["time_limit"](4)
    plugins = ["--disable-plugin-autoload", "-p", "pytest_timeout"]
    command = [sys.executable, "-m", "pytest", *plugins, *limit]
    done = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=300, check=False
    )
    assert done.returncode == 1
    assert "in test_in_a_library" in done.stderr
