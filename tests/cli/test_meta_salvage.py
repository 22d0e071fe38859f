"""`quorate meta snapshot save --salvage` on directories that release 0.11.0 has damaged."""

import json
import shutil
import socket
from pathlib import Path

import pytest
import trio

from cli.exits import ExitCode
from metadata.store.host.opening import open_store
from metadata.store.host.salvage import advice_on_interrupted_write
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import LOCK_NAME, read_properties
from raftlog.errors import CorruptLog
from raftlog.wal.format import SEGMENT_HEADER_BYTES
from raftlog.wal.recovery import list_files
from raftlog.wal.scan import GroupCommit, read_group_commit
from tests.releases import unpack

SAVE = ("meta", "snapshot", "save")
LARGE = 900_000
"""Four such values fill a WAL segment."""


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    folder = tmp_path_factory.mktemp("damaged")
    unpack("interrupted-writes", folder, "cases")
    return folder


@pytest.fixture
def damaged(recorded, tmp_path):
    def copy(ending: str, members: int = 1, puts: int = 5, value_bytes: int = 10) -> Path:
        name = f"{ending}-{members}-{puts}-{value_bytes}"
        return shutil.copytree(recorded / name, tmp_path / "data")

    return copy


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def values_in(directory: Path, address: str, keys: list[str]) -> list[bytes]:
    async def read() -> list[bytes]:
        async with open_store(directory, address, timeout=60) as store:
            return [(await store.get(key)).value for key in keys]

    return trio.run(read)


def error_of_open(directory: Path) -> str:
    properties = read_properties(OsFileSystem(directory))
    (me,) = [voter for voter in properties.voters if voter.node_id == properties.node_id]

    async def start() -> None:
        async with open_store(directory, me.address, listen=free_address()):
            pass

    with pytest.raises(CorruptLog) as refused:
        trio.run(start)
    return str(refused.value)


def last_segment(directory: Path) -> tuple[Path, list[GroupCommit]]:
    fs = OsFileSystem(directory)
    segment, _, size = list_files(fs, "wal").found[-1]
    group_commits, position = [], SEGMENT_HEADER_BYTES
    while group_commit := read_group_commit(segment, position, size):
        group_commits.append(group_commit)
        position = group_commit.end
    fs.opened.close()
    return directory / "wal" / segment.name, group_commits


@pytest.mark.parametrize(
    ("ending", "puts", "value_bytes"),
    [
        ("skipped", 5, 10),
        ("repeated", 5, 10),
        pytest.param("skipped", 4, LARGE, id="skipped at the start of a segment"),
        pytest.param("repeated", 3, LARGE, id="repeated in the next segment"),
    ],
)
def test_every_acknowledged_write_is_saved(
    quorate, damaged, tmp_path, ending, puts, value_bytes
) -> None:
    directory, file = damaged(ending, 1, puts, value_bytes), str(tmp_path / "saved")
    assert "--salvage" in error_of_open(directory)
    for command in ((*SAVE, file), ("meta", "recover")):
        refused = quorate(*command, "--data-dir", str(directory))
        assert refused.code == ExitCode.PRECONDITION
        assert "--salvage" in refused.err
    (directory / LOCK_NAME).write_text("1\n")
    before = contents(directory)

    saved = quorate(*SAVE, file, "--data-dir", str(directory), "--salvage", "-o", "json")

    assert saved.code == 0, saved.err
    assert json.loads(saved.out)["stale"]
    assert contents(directory) == before
    new, address = tmp_path / "new", free_address()
    assert quorate("meta", "snapshot", "restore", file, "-d", str(new), "-a", address).code == 0
    keys = [f"key-{number}" for number in range(puts)]
    assert values_in(new, address, keys) == [key.ljust(value_bytes).encode() for key in keys]


def flip_a_bit(log: bytearray, group_commit: GroupCommit) -> None:
    log[group_commit.end - 1] ^= 1


def zero(log: bytearray, group_commit: GroupCommit) -> None:
    log[group_commit.position : group_commit.end] = bytes(group_commit.end - group_commit.position)


def zero_the_rest(log: bytearray, group_commit: GroupCommit) -> None:
    log[group_commit.position :] = bytes(len(log) - group_commit.position)


def cut_out(log: bytearray, group_commit: GroupCommit) -> None:
    del log[group_commit.position : group_commit.end]
    log += bytes(group_commit.end - group_commit.position)


@pytest.mark.parametrize("ending", ["skipped", "repeated"])
@pytest.mark.parametrize("spoil", [flip_a_bit, zero, zero_the_rest, cut_out])
@pytest.mark.parametrize("which", [-5, -2], ids=["an acknowledged put", "the second attempt"])
def test_other_damage_is_refused(quorate, damaged, tmp_path, ending, spoil, which) -> None:
    directory, file = damaged(ending), tmp_path / "saved"
    path, group_commits = last_segment(directory)
    log = bytearray(path.read_bytes())
    spoil(log, group_commits[which])
    path.write_bytes(log)

    refused = quorate(*SAVE, str(file), "--data-dir", str(directory), "--salvage")

    assert refused.code == ExitCode.PRECONDITION
    assert not file.exists()
    assert "--salvage" not in error_of_open(directory)


def test_one_of_several_members_is_replaced(damaged) -> None:
    error = error_of_open(damaged("repeated", members=3))
    assert "Replace it" in error
    assert "--salvage" not in error


def test_replicated_objects_get_no_advice_that_would_drop_them(damaged) -> None:
    assert advice_on_interrupted_write(damaged("skipped"), is_syncobj=True) is None


def test_the_flag_needs_a_directory(quorate, tmp_path) -> None:
    refused = quorate(*SAVE, str(tmp_path / "saved"), "--salvage", "-a", free_address())
    assert refused.code == ExitCode.USAGE
