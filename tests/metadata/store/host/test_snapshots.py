"""Saving a store that runs, and opening what was restored."""

import gc
import os
import stat
from pathlib import Path

import pytest
import trio

from metadata.store import snapshots
from metadata.store.errors import Compacted, FutureRevision, UnrelatedStore
from metadata.store.host.client import RemoteStore, connect
from metadata.store.host.opening import open_store
from metadata.store.host.snapshots import DRAFT, restore
from metadata.store.snapshots import GAP
from raftlog.errors import Misconfigured
from tests.kits.store.ports import free_ports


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
    revisions = []
    for _ in range(2):
        async with open_store(tmp_path / "new", second) as store:
            assert (await store.range())[:3] == found
            revisions.append(await store.put("more", ""))
    assert revisions[1] - 1 == revisions[0] > 4 + GAP
    assert sorted(os.listdir(tmp_path)) == ["file", "new", "old"]


async def test_revisions_rise_however_often_a_snapshot_is_restored(tmp_path: Path) -> None:
    address, file = f"127.0.0.1:{free_ports(1)[0]}", tmp_path / "file"
    async with connect(address, timeout=60) as client:
        async with open_store(tmp_path / "0", address):
            seen = await client.put("key", "")
            await client.save(file)
        for number in range(1, 5):
            restore(file, tmp_path / str(number), address)
            async with open_store(tmp_path / str(number), address):
                assert await client.put("key", "") > seen, "repeated"
                with pytest.raises(Compacted):
                    async with client.watch("key", after=seen) as events:
                        await anext(events)
                if number == 2:  # The last two restore the snapshot of a restored store.
                    await client.save(file)
                seen = await client.put("key", "")


async def test_a_client_and_its_watch_refuse_a_wiped_store(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"

    async def serve(name: str, *, task_status=trio.TASK_STATUS_IGNORED) -> None:
        async with open_store(tmp_path / name, address) as store:
            await store.put("key", name)
            task_status.started()
            await trio.sleep_forever()

    async with trio.open_nursery() as members:
        with pytest.raises(UnrelatedStore, match="wiped"):
            async with connect(address, timeout=60) as client:
                async with open_store(tmp_path / "old", address):
                    await client.put("key", "old")
                await members.start(serve, "new")
                async with client.watch("key", after=1) as events:
                    await anext(events)
        members.cancel_scope.cancel()


async def test_a_watch_does_not_wait_for_a_revision_of_another_store(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    async with open_store(tmp_path / "new", address) as store, connect(address) as client:
        for each in store, client:
            with pytest.raises(FutureRevision, match="wiped"):
                async with each.watch("key", after=2):
                    pass


@pytest.mark.parametrize(
    ("owner", "name", "wrong", "test"),
    [
        (
            snapshots,
            "first_revision",
            lambda saved, wall_ms: saved + GAP,
            test_revisions_rise_however_often_a_snapshot_is_restored,
        ),
        (
            RemoteStore,
            "_recognize",
            lambda *arguments: None,
            test_a_client_and_its_watch_refuse_a_wiped_store,
        ),
    ],
)
async def test_mutants(owner, name, wrong, test, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(owner, name, wrong)
    with pytest.raises((AssertionError, BaseExceptionGroup)) as caught:
        await test(tmp_path)
    assert "repeated" in repr(caught.value) or "DID NOT RAISE" in repr(caught.value)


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
