"""Saving a store that runs, and opening what was restored."""

from __future__ import annotations

import gc
import os
import stat
from pathlib import Path

import pytest
import trio

from metadata.host.client import connect
from metadata.host.opening import open_store
from metadata.host.snapshots import DRAFT, restore
from metadata.store.snapshots import GAP
from raftlog.errors import Misconfigured
from tests.metadata.host.test_store import free_ports


@pytest.mark.parametrize("remote", [False, True])
async def test_a_saved_store_is_opened_elsewhere(tmp_path: Path, remote: bool) -> None:
    first, second = (f"127.0.0.1:{port}" for port in free_ports(2))
    async with open_store(tmp_path / "old", first) as store:
        for number in range(3):
            await store.put(f"key-{number}", bytes(700_000))
        if remote:
            async with connect(first) as client:
                size = await client.save(tmp_path / "file")
        else:
            size = await store.save(tmp_path / "file")
        found = await store.range()
    assert (tmp_path / "file").stat().st_size == size
    restore(tmp_path / "file", tmp_path / "new", second)
    for again in range(2):
        async with open_store(tmp_path / "new", second) as store:
            assert (await store.range())[:3] == found
            assert await store.put("more", "") == 4 + GAP + 1 + again
    assert sorted(os.listdir(tmp_path)) == ["file", "new", "old"]


async def test_saving_replaces_files_and_nothing_else(tmp_path: Path) -> None:
    """A device or a pipe that is named by mistake stays what it is."""
    pipe, address = tmp_path / "pipe", f"127.0.0.1:{free_ports(1)[0]}"
    os.mkfifo(pipe)
    async with open_store(tmp_path / "store", address) as store:
        with pytest.raises(FileExistsError):
            await store.save(pipe)
        os.symlink("file", tmp_path / "link")
        for _ in range(2):
            await store.save(tmp_path / "link")
    assert stat.S_ISFIFO(os.stat(pipe).st_mode)
    assert stat.S_ISREG(os.lstat(tmp_path / "file").st_mode)
    assert stat.S_ISLNK(os.lstat(tmp_path / "link").st_mode)


@pytest.mark.parametrize("remote", [False, True])
async def test_a_save_to_a_full_disk_leaves_nothing_open(tmp_path, monkeypatch, remote):
    address, open_file = f"127.0.0.1:{free_ports(1)[0]}", trio.open_file
    async with open_store(tmp_path / "store", address) as store, connect(address) as client:
        await store.put("key", bytes(700_000))
        monkeypatch.setattr(trio, "open_file", lambda _, mode, opener: open_file("/dev/full", "wb"))
        with pytest.raises(OSError, match="No space"):
            await (client if remote else store).save(tmp_path / "file")
        await store.put("key", "")
        gc.collect()  # trio warns of any generator that is still open.
    assert os.listdir(tmp_path) == ["store"]


def test_what_cannot_be_restored_leaves_no_directory(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_bytes(b"quorate?")
    with pytest.raises(Misconfigured, match="not a snapshot"):
        restore(file, tmp_path / "new", "127.0.0.1:1")
    with pytest.raises(Misconfigured, match="exists"):
        restore(file, tmp_path, "127.0.0.1:1")
    assert list(tmp_path.iterdir()) == [file]


async def test_a_store_is_restored_into_an_empty_volume(tmp_path: Path) -> None:
    address, volume = f"127.0.0.1:{free_ports(1)[0]}", tmp_path / "volume"
    async with open_store(tmp_path / "old", address) as store:
        await store.put("a", "1")
        await store.save(tmp_path / "file")
    for name in ("lost+found", f"{DRAFT}/wal"):
        (volume / name).mkdir(parents=True)
    mount = volume.stat().st_ino
    restore(tmp_path / "file", volume, address)
    assert (volume.stat().st_ino, (volume / DRAFT).exists()) == (mount, False)
    with pytest.raises(Misconfigured, match="a new or an empty directory"):
        restore(tmp_path / "file", volume, address)
    async with open_store(volume, address) as store:
        assert (await store.get("a")).value == b"1"
