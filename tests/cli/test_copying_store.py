"""A protected key-value store is restored into a running one, which strangers can reach."""

from contextlib import suppress
from itertools import count
from os import urandom
from unittest.mock import AsyncMock, Mock

import pytest

from cli.copying.store import StoreAccess, StoreRestore
from metadata.store.auth import passwords
from metadata.store.errors import LoginRequired, Unavailable
from metadata.store.host import copying
from metadata.store.host.client import RemoteStore, connect
from metadata.store.host.opening import open_store
from partitions.clients.copy.backup import encryption
from partitions.clients.kafka import Address
from partitions.clients.tools.errors import Failed
from raftlog import free_ports
from tests.kits.mutants import mutate

ROOT = {"user": "root", "password": "secret"}


@pytest.fixture(autouse=True)
def cheap_passwords(monkeypatch):
    monkeypatch.setattr(encryption, "COST", {"n": 2, "r": 1, "p": 1})
    monkeypatch.setattr(passwords, "COST", 4)


def free_address():
    return Address("127.0.0.1", free_ports.pick(1)[0])


@pytest.fixture
async def data(tmp_path):
    async with open_store(tmp_path / "old", str(free_address()), sync=False) as old:
        await old.put("private", "value")
        await old.add_user("root", "secret")
        await old.add_role("root")
        await old.grant_role("root", "root")
        await old.enable_auth()
        return await copying.snapshot_of(old)


async def restore(address, data, passphrase="right", **credentials):
    """Take the steps of one command, and return its differences."""
    client = Mock(timeout_s=60, metadata=AsyncMock(return_value=Mock(cluster_id="new")))
    access = StoreAccess(addresses=(address,), credentials=credentials)
    store, differences = (
        StoreRestore(client, access, encryption.Passphrase(passphrase, urandom)),
        [],
    )
    await store.check(data)
    await store.check_protection(data, needs_login=True)
    await store.load(data, differences.append)
    await store.finish(data, differences.append)
    await store.finish(data, differences.append)
    return differences


async def restored_with_a_stop(folder, data, monkeypatch, stop):
    """Interrupt a restore before its write `stop`, and repeat it. A stranger tries to read after
    each write. Returns whether there were that many writes."""
    address, numbers, write = free_address(), count(), RemoteStore._write
    stops = []

    async def watched(store, operation):
        if next(numbers) == stop:
            stops.append(operation)
            raise Unavailable("interrupted")
        answer = await write(store, operation)
        with suppress(LoginRequired):
            assert await stranger.get("private") is None, "a stranger has read the key"
        return answer

    async with (
        open_store(folder, str(address), sync=False) as new,
        connect(str(address), timeout=60) as stranger,
    ):
        with monkeypatch.context() as patch:
            patch.setattr(RemoteStore, "_write", watched)
            patch.setattr(copying, "skip_revisions", AsyncMock())  # Only a broker's store can.
            try:
                differences = await restore(address, data)
            except Failed:
                if not stops:
                    raise
                differences = await restore(address, data)
        assert (differences, await new.users(), await new.auth_enabled()) == ([], ["root"], True)
        async with connect(str(address), timeout=60, **ROOT) as root:
            assert (await root.get("private")).value == b"value"
    return bool(stops)


async def test_no_stranger_reads_a_key_wherever_the_restore_is_interrupted(
    tmp_path, data, monkeypatch
):
    for stop in range(30):
        if not await restored_with_a_stop(tmp_path / str(stop), data, monkeypatch, stop):
            break
    assert 6 < stop < 29


async def test_mutant_is_caught(tmp_path, data, monkeypatch):
    mutate(monkeypatch, StoreRestore.load, "await copying.enable_auth(", "(")
    with pytest.raises(AssertionError, match="a stranger has read"):
        await restored_with_a_stop(tmp_path / "new", data, monkeypatch, -1)


async def test_only_root_or_the_same_passphrase_resumes(tmp_path, data, monkeypatch):
    address = free_address()
    async with open_store(tmp_path / "new", str(address), sync=False) as new:
        with monkeypatch.context() as patch, pytest.raises(Failed, match="interrupted"):
            patch.setattr(copying, "load", AsyncMock(side_effect=Unavailable("interrupted")))
            await restore(address, data)
        with pytest.raises(Failed, match="needs a user and a password"):
            await restore(address, data, "another")
        await restore(address, data, "another", **ROOT)
        assert await new.users() == ["root"] and await new.get("private")
