"""The same program on PySyncObj's engine and on ours: what goes wrong there does not here."""

import os
import subprocess
import sys
from importlib import import_module
from typing import Any

import pytest
from pysyncobj import SyncObjConsumer, replicated
from pysyncobj.batteries import ReplCounter

from raftlog import free_ports
from tests.kits.live.waiting import wait_for
from tests.metadata.syncobj.conftest import PATIENCE_S, Answers, two_members

OURS = "metadata.syncobj"
pytestmark = pytest.mark.parametrize("engine", ["pysyncobj", OURS])


def object_of(program: Any) -> Any:
    (consumer,) = program._SyncObj__consumers
    return consumer


def test_a_method_that_raises(engine: str, caplog: pytest.LogCaptureFixture) -> None:
    """There the leader tries it again for ever, and does nothing else any more."""
    make, heard = import_module(f"{engine}.batteries").ReplSet, Answers()
    with two_members(make, make, engine=engine) as programs:
        first, second = map(object_of, programs)
        first.remove("what is not there", callback=heard)
        if engine == OURS:
            assert isinstance(heard.next()[0], KeyError)
            first.add("next", sync=True)
            wait_for(lambda: "next" in second, PATIENCE_S, "what is written next")
        else:
            wait_for(lambda: caplog.text.count("KeyError: ") > 5, PATIENCE_S, "several attempts")
            assert any(each.raftLastApplied < each.raftCommitIndex for each in programs)


POPS = """
import sys, time
from {engine} import SyncObj
from {engine}.batteries import ReplSet
texts = ReplSet()
program = SyncObj(sys.argv[1], sys.argv[2:], consumers=[texts])
texts.update([*map(str, range(50))], sync=True)
if len(texts) == 50:
    texts.pop(sync=True)
while len(texts) == 50:
    time.sleep(0.01)
print(min(set(map(str, range(50))) - texts.rawData()), flush=True)
sys.stdin.read()
"""


def test_popping_from_a_set(engine: str) -> None:
    """The order of a set of texts is another one in each process."""
    popped = set()
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    programs = [
        subprocess.Popen(
            [sys.executable, "-c", POPS.format(engine=engine), *order],
            env={**os.environ, "PYTHONHASHSEED": seed},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        for seed, order in (("1", addresses), ("2", addresses[::-1]))
    ]
    for program in programs:
        assert program.stdout is not None
        popped.add(program.stdout.readline())
    for program in programs:
        program.communicate()
    assert b"" not in popped
    assert len(popped) == (1 if engine == OURS else 2)


def old_release() -> Any:
    class Account(SyncObjConsumer):  # type: ignore[misc]
        def __init__(self) -> None:
            super().__init__()
            self.is_open, self.money = True, 0

        @replicated
        def deposit(self, amount: int) -> None:
            self.money += amount

    return Account()


def new_release() -> Any:
    class Account(SyncObjConsumer):  # type: ignore[misc]
        def __init__(self) -> None:
            super().__init__()
            self.is_open, self.money = True, 0

        @replicated
        def close(self, amount: int = 0) -> None:
            self.is_open = False

        @replicated
        def deposit(self, amount: int) -> None:
            self.money += amount

    return Account()


def test_a_release_with_one_more_method(engine: str) -> None:
    """There a command is a method's number, and each release counts its own methods."""
    with two_members(old_release, new_release, engine=engine) as programs:
        old, new = map(object_of, programs)
        old.deposit(5, sync=True)
        wait_for(lambda: new.money or not new.is_open, PATIENCE_S, "the same call")
        assert (new.is_open, new.money) == ((True, 5) if engine == OURS else (False, 0))


class Twice(ReplCounter):  # type: ignore[misc]
    @replicated
    def add_twice(self, value: int) -> None:
        self.add(value)
        self.add(value)


def test_a_method_that_calls_another(engine: str) -> None:
    """There it is one more command from every member."""
    with two_members(Twice, Twice, engine=engine) as programs:
        counters = [*map(object_of, programs)]
        counters[0].add_twice(1, sync=True)
        expected = 2 if engine == OURS else 4
        wait_for(
            lambda: [each.get() for each in counters] == [expected] * 2, PATIENCE_S, f"{expected}"
        )
