"""A running store is copied into another one."""

from metadata.store import snapshots
from metadata.store.host import copying
from metadata.store.host.client import connect
from metadata.store.host.opening import open_store
from raftlog import free_ports


async def test_what_is_missing_is_added_and_nothing_is_overwritten(tmp_path):
    first, second = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    async with open_store(tmp_path / "old", first) as old:
        for number in range(copying.TRANSACTION_KEYS + 2):
            await old.put(f"key/{number}", "old")
        await old.put("held", "1", lease=(lease := await old.grant(600)))
        await old.add_role("readers")
        await old.add_role("root")
        await old.grant_permission("readers", "read", prefix="key/")
        for user, role in (("root", "root"), ("alice", "readers")):
            await old.add_user(user, "secret")
            await old.grant_role(user, role)
        await old.enable_auth()
        data = await copying.snapshot_of(old)
    stripped = snapshots.read(await copying.without_users(snapshots.read(data)))
    assert not stripped.auth.users and len(list(stripped.keys.rows(b"\0", b""))) == 53
    async with open_store(tmp_path / "new", second) as new:
        await new.put("key/1", "new")
        assert not await copying.will_need_login(new, stripped)
        await new.add_user("root", "another")
        assert not await copying.will_need_login(new, snapshots.read(data))
        await new.remove_user("root")
        assert await copying.will_need_login(new, snapshots.read(data))
        differences = []
        await copying.load(new, snapshots.read(data), differences.append)
        assert differences == ["the key-value store keeps other values for 1 of the backup's keys"]
        for user, role in (("root", "root"), ("alice", "readers")):
            await new.revoke_role(user, role)  # This is what an interruption leaves.
        revision = (await new.status()).revision
        await copying.load(new, snapshots.read(data), differences.append)
        assert (await new.status()).revision == revision and len({*differences}) == 1
        await copying.enable_auth(new, snapshots.read(data), "temporary", differences.append)
        await copying.sign_off(new)
        assert await new.users() == ["alice", "root"] and len({*differences}) == 1
        assert (await new.get("held")).lease == lease and await new.auth_enabled()
        assert await copying.will_need_login(new, stripped)
        async with connect(second, user="alice", password="secret") as alice:
            found = [each.value for each in await alice.range(prefix="key/")]
            assert (found.count(b"old"), found.count(b"new")) == (51, 1)


async def test_a_store_that_cannot_skip_revisions_says_that_tokens_may_repeat(tmp_path):
    address, differences = f"127.0.0.1:{free_ports.pick(1)[0]}", []
    async with open_store(tmp_path, address) as store, connect(address) as client:
        saved = snapshots.read(await copying.snapshot_of(store))
        await copying.skip_revisions(client, saved, None, differences.append)
        assert copying.is_empty(saved) and "tokens may be lower" in differences[0]
