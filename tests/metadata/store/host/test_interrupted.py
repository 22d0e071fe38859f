"""No exception at any line of a busy member is worse for its data than a crash."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from metadata import blocking
from metadata.store.errors import Closed
from raftlog import free_ports
from tests.metadata.store.host import interrupted

BATCHES = [(0, 5), *[pytest.param(first, 50, marks=pytest.mark.soak) for first in (100, 200, 300)]]


def right_endings(outcome):
    if outcome["kind"] != "MemoryError":
        return {"own"}
    # Trio logs the exception of an instrument, and goes on without that instrument.
    is_instrument = Path(outcome["places"][0]).name.startswith(("direct_wait.py", "loops.py"))
    return {"own", "Closed", "SyncObjException", *(["RanOn"] if is_instrument else [])}


def trials(how, first, count, way):
    command = [sys.executable, "-m", interrupted.__name__, how, str(first), str(count), way]
    root = Path(__file__).parents[4]
    output = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, check=True).stdout
    outcomes = [json.loads(line) for line in output.splitlines()]
    assert len(outcomes) == count
    return outcomes


@pytest.mark.parametrize(("first", "count"), BATCHES)
@pytest.mark.parametrize("way", interrupted.WAYS)
def test_the_directory_opens_with_every_acknowledged_write(way, first, count):
    for outcome in trials("lines", first, count, way):
        assert outcome["is_whole"], outcome
        assert outcome["places"], outcome
        # A second exception may land in a callback of trio, or replace the first in the cleanup.
        if len(outcome["places"]) == 1:
            assert outcome["ending"] in right_endings(outcome), outcome


@pytest.mark.parametrize(("first", "count"), BATCHES)
@pytest.mark.parametrize("way", ["blocking", "syncobj", "dotick"])
def test_a_program_without_an_event_loop_gets_the_exception_of_a_real_signal(way, first, count):
    for outcome in trials("signals", first, count, way):
        assert outcome["is_whole"], outcome
        assert outcome["ending"] == "own", outcome


def test_an_error_after_a_call_has_its_result_ends_the_store(tmp_path):
    errors = [MemoryError("injected")]
    woken = []

    def wake(work):
        if errors:
            raise errors.pop()
        woken.append(work.result())

    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with blocking.open(tmp_path, address, limits=interrupted.LIMITS) as store:
        may_return = trio.Event()
        work = store.thread.start(may_return.wait)
        work.add_done_callback(wake)
        store.thread.soon(may_return.set)
        assert store.thread.ended.wait(interrupted.PATIENCE_S)
        assert woken == [None]
        with pytest.raises(Closed, match="injected"):
            store.get("count")
