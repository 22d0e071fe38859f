"""`quorate meta recover`, and snapshots of what is left of a store."""

import json
import shutil
import time
from pathlib import Path

import pytest
import trio

import metadata
import metadata.blocking
from cli.exits import ExitCode
from raftlog import free_ports
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import read_properties

FORCE = "--force-unclean-recovery"


@pytest.fixture(scope="module")
def stopped(tmp_path_factory) -> tuple[Path, list[str]]:
    """The directories of three members. 0 was stopped before the key `late` was written."""
    root = tmp_path_factory.mktemp("store")
    peers = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]

    async def story() -> None:
        first_ended, written = trio.Event(), trio.Event()

        async def run(number: int) -> None:
            async with metadata.open(root / str(number), peers[number], peers) as store:
                if number == 0:
                    await store.put("early", "1")
                elif number == 1:
                    await first_ended.wait()
                    await store.put("late", "2")
                    written.set()
                else:
                    await written.wait()
            first_ended.set()

        async with trio.open_nursery() as nursery:
            for number in range(3):
                nursery.start_soon(run, number)

    trio.run(story)
    return root, peers


@pytest.fixture
def survivor(stopped, tmp_path) -> Path:
    return shutil.copytree(stopped[0] / "1", tmp_path / "survivor")


def keys(store) -> list[bytes]:
    return [each.key for each in store.range()]


def restored_keys(file: Path) -> list[bytes]:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    metadata.restore(file, file.with_name("restored"), address)
    with metadata.blocking.open(file.with_name("restored"), address) as store:
        return keys(store)


def test_one_survivor_becomes_a_new_store(quorate, stopped, survivor, tmp_path) -> None:
    before, began_us = read_properties(OsFileSystem(survivor)), int(time.time()) * 10**6
    assert "Nothing was changed" in quorate("meta", "recover", "-d", str(survivor)).out
    assert read_properties(OsFileSystem(survivor)) == before
    assert quorate("meta", "recover", "-d", str(survivor), FORCE).code == ExitCode.OK
    assert "Nothing to do" in quorate("meta", "recover", "-d", str(survivor), FORCE).out
    assert read_properties(OsFileSystem(survivor)).cluster_id != before.cluster_id
    assert "is durable" in (survivor / "recovery.log").read_text()
    peers = stopped[1]
    with metadata.blocking.open(survivor, peers[1], peers) as store:
        assert keys(store) == [b"early", b"late"]
        assert store.put("more", "") > began_us, "also if this directory is recovered again"
        assert quorate("meta", "recover", "-d", str(survivor)).code == ExitCode.PRECONDITION
        store.add_member(peers[0])
        with metadata.blocking.open(tmp_path / "new", peers[0], [peers[1]]) as other:
            assert len(keys(other)) == 3


def test_a_bump_keeps_revisions_short(quorate, stopped, survivor) -> None:
    command = "meta", "recover", "-d", str(survivor), FORCE
    assert "at most" in quorate(*command, f"--bump-revision={2**63}").err
    assert "TOKENS CAN REPEAT" in quorate(*command, "--bump-revision=1000").out
    with metadata.blocking.open(survivor, stopped[1][1]) as store:
        assert store.put("more", "") == 1004


def test_survivors_that_are_a_majority_are_not_overruled(quorate, stopped, survivor) -> None:
    report = survivor.with_name("0.json")
    report.write_text(quorate("meta", "recover", "-d", str(stopped[0] / "0"), "-o", "json").out)
    result = quorate("meta", "recover", "-d", str(survivor), "--compare", str(report), FORCE)
    assert result.code == ExitCode.PRECONDITION
    assert "nothing is lost: members" in result.err


def test_empty_is_not_for_members(quorate, survivor) -> None:
    result = quorate("meta", "recover", "-d", str(survivor), "--empty", FORCE)
    assert result.code == ExitCode.PRECONDITION


def test_a_stopped_directory_is_saved_as_stale(quorate, survivor, tmp_path) -> None:
    file = tmp_path / "file"
    result = quorate("meta", "snapshot", "save", str(file), "-d", str(survivor), "-o", "json")
    assert json.loads(result.out)["stale"] is True
    assert "may be stale" in result.err
    assert restored_keys(file) == [b"early", b"late"]


@pytest.mark.parametrize("remote", [False, True])
def test_a_restarted_survivor_saves_its_whole_log(stopped, survivor, tmp_path, remote) -> None:
    """It has applied nothing, because it knows of no commit."""
    with (
        metadata.blocking.open(survivor, stopped[1][1], timeout=2) as store,
        metadata.blocking.connect(*stopped[1], timeout=2) as client,
    ):
        assert (client if remote else store).save(tmp_path / "file", allow_stale=True).stale
    assert restored_keys(tmp_path / "file") == [b"early", b"late"]


def test_a_stale_snapshot_that_nobody_asked_for_fails(quorate, stopped, survivor, tmp_path) -> None:
    file, address = tmp_path / "file", stopped[1][1]
    with metadata.blocking.open(survivor, address, timeout=2) as store:
        result = quorate("meta", "snapshot", "save", str(file), "-a", address, "--timeout=2")
        assert result.code == ExitCode.DIFFERS and "is saved, but" in result.err
        assert restored_keys(file) == [b"early", b"late"]
        file.write_bytes(b"anything")
        with pytest.raises(metadata.StaleSnapshot, match="not replaced"):
            store.save(file)
    assert file.read_bytes() == b"anything"


def test_a_stale_snapshot_replaces_no_newer_one(quorate, stopped, survivor, tmp_path) -> None:
    file = tmp_path / "file"
    save = ("meta", "snapshot", "save", str(file), "-d", str(survivor))
    assert quorate(*save).code == quorate(*save).code == 0
    metadata.restore(file, tmp_path / "new", stopped[1][1])
    with metadata.blocking.open(tmp_path / "new", stopped[1][1]) as store:
        store.put("newer", "")
        store.save(file)
    result = quorate(*save)
    assert result.code == ExitCode.DIFFERS and "later writes" in result.err
    assert b"newer" in restored_keys(file)
