"""A view is current, or says that it is not."""

import pytest
import trio

from metadata import StoreLimits, blocking
from raftlog import free_ports
from tests.kits.live.waiting import wait_for
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore


@pytest.mark.parametrize("writes", [0, 60], ids=["kept", "compacted"])
def test_a_view_is_stale_during_a_cut_and_catches_up(writes):
    store = VirtualStore(1, StoreLimits(history_revisions=10))
    away = next(number for number in store.members if number != store.leader())
    others = [number for number in store.members if number != away]

    async def main(nursery):
        reader, writer = (
            virtual_hosts.local(store, number, nursery) for number in (away, others[0])
        )
        await writer.put("c/old", "1")
        async with reader.view("c/", max_age=2) as view:
            for _ in range(10):
                await writer.put("other", "")
                await trio.sleep(1)
                assert not view.is_stale
            store.service.network.partition([away], others)
            await writer.delete("c/old")
            await writer.put("c/new", "2")
            for _ in range(writes):
                await writer.put("other", "")
            for seconds in (2, 20):
                await trio.sleep(seconds)
                assert (view.is_stale, view) == (True, {b"c/old": b"1"})
            assert "no leader" in str(view.error)
            store.service.network.heal()
            with trio.fail_after(10):
                while view.is_stale:  # noqa: ASYNC110
                    await trio.sleep(0.001)
            assert (view, view.error) == ({b"c/new": b"2"}, None)

    virtual_hosts.run(store, main)


def test_a_clients_view_outlasts_a_restart_with_a_compaction(tmp_path, monkeypatch):
    monkeypatch.setattr("metadata.store.service.POLL_US", 600_000_000)
    address, hidden = (f"127.0.0.1:{port}" for port in free_ports.pick(2))
    with blocking.open(tmp_path, address) as member, blocking.connect(address) as client:
        member.put("c/old", "1")
        with client.view("c/", max_age=0.5) as view:
            revision = member.put("other", "")
            wait_for(lambda: view.revision == revision, 20, "the progress")
            member.close()
            wait_for(lambda: view.is_stale, 60, "staleness")
            with blocking.open(tmp_path, address, listen=hidden) as member:
                member.delete("c/old")
                member.put("c/new", "2")
                member.compact(member.put("other", ""))
            with blocking.open(tmp_path, address):
                wait_for(lambda: not view.is_stale, 60, "the view")
                assert view == {b"c/new": b"2"}
