import ctypes
import gc
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.subprocess_client import SubprocessClient
from tests.kits.isolation import python_path
from tests.kits.live.cluster import ROOT
from tests.kits.live.waiting import wait_for


class Echo:
    """Returns its arguments, or blocks all threads of Python, like a library can do."""

    def invoke(self, f: str, value: Any) -> Any:
        if f == "fail":
            raise Failed(value)
        if f == "hang":
            ctypes.PyDLL(None).pause()
        return value

    def close(self) -> None:
        """Nothing to close."""


@pytest.fixture
def apart(monkeypatch: pytest.MonkeyPatch) -> Iterator[SubprocessClient]:
    monkeypatch.setenv("PYTHONPATH", python_path(ROOT))
    with closing(SubprocessClient(f"{__name__}:Echo", limit_s=1)) as client:
        yield client


def test_values_come_back_as_they_are(apart: SubprocessClient) -> None:
    value = [["poll", {0: [[1, 2]]}], "\n", None]
    assert apart.invoke("say", value) == value
    with pytest.raises(Failed, match="no leader"):
        apart.invoke("fail", "no leader")


def test_two_threads_read_long_results_at_once(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", python_path(ROOT))
    value = [[[number]] for number in range(3000)]

    def echo(_):
        with closing(SubprocessClient(f"{__name__}:Echo")) as client:
            return all(client.invoke("say", value) == value for _ in range(5))

    def switch_threads(phase, info):
        time.sleep(0.001)  # The other thread runs in the middle of this parse.

    gc.callbacks.append(switch_threads)
    try:
        with ThreadPoolExecutor(2) as threads:
            assert all(threads.map(echo, range(2)))
    finally:
        gc.callbacks.remove(switch_threads)


def test_a_library_that_hangs_is_ended(apart: SubprocessClient) -> None:
    assert apart.invoke("say", 1) == 1
    with pytest.raises(Unknown, match="has exited"):
        apart.invoke("hang", None)


def test_a_paused_client_goes_on_afterwards(apart: SubprocessClient) -> None:
    assert apart.invoke("say", 1) == 1

    def is_stopped() -> bool:
        return Path(f"/proc/{apart.pid}/stat").read_text().split()[2] == "T"

    apart.pause()
    wait_for(is_stopped, 10, "the pause")
    apart.resume()
    assert apart.invoke("say", 2) == 2


def test_nobody_knows_what_a_killed_client_has_done(apart: SubprocessClient) -> None:
    apart.kill()
    with pytest.raises(Unknown):
        apart.invoke("say", 1)
