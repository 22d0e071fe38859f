"""Programs that ran on PySyncObj go on here with what they had."""

from pathlib import Path
from typing import Any

import pysyncobj
import pytest
from pysyncobj.batteries import ReplCounter, ReplDict, ReplLockManager, ReplSet

from metadata.syncobj import SyncObj, SyncObjConf, export, replicated, restore
from raftlog import free_ports
from raftlog.errors import Misconfigured
from tests.metadata.syncobj.conftest import Start, two_members


class Old(pysyncobj.SyncObj):  # type: ignore[misc]
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.people = {"Ada": (1815, 12, 10)}

    @replicated
    def add(self, name: str, born: tuple[int, int, int]) -> None:
        self.people[name] = born


class New(SyncObj):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.people: dict[str, tuple[int, int, int]] = {}

    @replicated
    def add(self, name: str, born: tuple[int, int, int]) -> None:
        self.people[name] = born


def test_a_program_and_its_objects(start: Start) -> None:
    things, locks = ReplDict(), ReplLockManager(60, selfID="me")
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    old = Old(address, [], pysyncobj.SyncObjConf(), [ReplCounter(), things, ReplDict(), locks])
    old.add("Grace", (1906, 12, 9), sync=True)
    things.update({number: ("text", {number}) for number in range(20_000)}, sync=True)
    assert locks.tryAcquire("lock", sync=True)
    export(old, "state")
    old.destroy()
    locks.destroy()

    things, locks = ReplDict(), ReplLockManager(60, selfID="me")
    new = start(ReplCounter(), things, ReplDict(), locks, kind=New)
    restore(new, "state")
    assert new.people == {"Ada": (1815, 12, 10), "Grace": (1906, 12, 9)}
    assert things.rawData() == {number: ("text", {number}) for number in range(20_000)}
    assert locks.isAcquired("lock")
    locks.destroy()
    new.add("Alan", (1912, 6, 23), sync=True)
    things, locks = ReplDict(), ReplLockManager(60, selfID="me")
    new = start(ReplCounter(), things, ReplDict(), locks, kind=New)
    locks.destroy()
    assert new.people.keys() == {"Ada", "Grace", "Alan"}
    assert len(things) == 20_000


def test_one_whose_members_have_stopped_for_good(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("metadata.syncobj.migration.STUCK_S", 0.5)
    texts = ReplSet()
    with two_members(lambda: texts, ReplSet, engine="pysyncobj") as programs:
        texts.add("here", sync=True)
        texts.remove("not here")
        with pytest.raises(pysyncobj.SyncObjException, match="Timeout"):
            texts.add("never", sync=True, timeout=0.5)
        export(programs[0], "state")
    texts = ReplSet()
    restore(start(texts), "state")
    assert texts.rawData() == {"here"}


def test_what_cannot_be_taken_over(start: Start, tmp_path: Path) -> None:
    file = tmp_path / "state"
    export(start(ReplCounter()), file)
    program = start(ReplDict())
    with pytest.raises(ValueError, match=r"no ReplCounter\[0\]: start it with the same objects"):
        restore(program, file)
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(ValueError, match="damaged or truncated"):
        restore(program, file)


def test_state_that_cannot_be_replicated_here(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    things = ReplDict()
    old = pysyncobj.SyncObj(address, [], pysyncobj.SyncObjConf(), [things])
    things.set("type", int, sync=True)
    with pytest.raises(TypeError, match=r"ReplDict\[0\]\..*: type cannot be"):
        export(old, tmp_path / "state")
    old.destroy()


@pytest.mark.parametrize(("size", "cause"), [(3 << 30, "larger than"), (1 << 30, "it is not an")])
def test_a_wrong_file_is_not_read_whole(size: int, cause: str, tmp_path: Path) -> None:
    with open(tmp_path / "wrong", "wb") as file:
        file.truncate(size)
    nobody: Any = None
    with pytest.raises(ValueError, match=cause):
        restore(nobody, tmp_path / "wrong")


@pytest.mark.parametrize("setting", ["journalFile", "fullDumpFile"])
def test_a_first_start_beside_pysyncobj_s_files_is_refused(setting: str, tmp_path: Path) -> None:
    address, file = f"127.0.0.1:{free_ports.pick(1)[0]}", tmp_path / "old"
    conf = SyncObjConf(fsync=False, **{setting: str(file)})
    file.write_bytes(b"state")
    with pytest.raises(Misconfigured, match=r"old, .*export.*move.*start.*restore"):
        SyncObj(address, [], conf)
    assert [*tmp_path.iterdir()] == [file]
    for count, content in enumerate([b"", b"state"], 1):  # A member with a directory starts.
        file.write_bytes(content)
        counter = ReplCounter()
        program = SyncObj(address, [], conf, [counter])
        assert counter.inc(sync=True) == count
        program.destroy_synchronous()
