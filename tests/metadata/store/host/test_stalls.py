"""A client leaves a member that responds but cannot serve, and no other. Time is virtual."""

from functools import partial

import pytest
import trio
import trio.testing

from metadata.store.errors import Unavailable
from metadata.store.host import client as client_module
from metadata.store.host.client import STALLED_S
from metadata.store.host.stalls import MemberStall
from metadata.store.values import put, version
from tests.kits.store.virtual import VirtualStore
from tests.kits.store.virtual_hosts import local, run
from tests.metadata.store.host.virtual_clients import CLIENTS, VirtualClients
from tests.metadata.store.security.users import Secured

LARGE = bytes(2000)


class Scene(VirtualClients):
    """A store whose clients begin at the follower `first`."""

    def __init__(self, store, monkeypatch):
        super().__init__(store, monkeypatch)
        self.leader = store.leader()
        self.followers = [number for number in store.members if number != self.leader]
        self.first = self.followers[0]

    def play(self, main):
        async def begin(nursery):
            self.nursery = nursery
            self.healthy = local(self.store, self.leader, nursery)
            with trio.fail_after(300):
                await main()

        run(self.store, begin)

    async def client(self, **options):
        return await self.connect(self.nursery, *self.followers, self.leader, **options)

    async def stall(self, *members):
        """Keep further entries from these members, or from the first follower."""
        for member in members or [self.first]:
            self.drop_large_packets(self.leader, member)
        await self.healthy.put("large", LARGE)

    def lose_requests(self):
        """Lose all that the first follower forwards to the leader, while heartbeats pass."""
        self.store.members[self.first].rpc._send = lambda node, frame: None


@pytest.fixture
def scene(monkeypatch):
    return Scene(VirtualStore(1), monkeypatch)


def test_a_read_succeeds_at_another_member(scene):
    async def main():
        client = await scene.client()
        await scene.stall()
        assert (await client.get("large")).value == LARGE
        assert client.visits == scene.followers

    scene.play(main)
    assert scene.store.members[scene.first].status().leader == scene.leader


@pytest.mark.parametrize("is_forwarded", [True, False])
def test_a_write_that_moves_is_applied_once(scene, is_forwarded):
    async def main():
        client = await scene.client()
        await client.put("session", "open")
        if is_forwarded:  # It is committed, but the member never learns that.
            await scene.stall()
        else:
            scene.lose_requests()
        assert (await client.txn([version("key") == 0], [put("key", LARGE)])).succeeded
        assert (await client.get("key")).version == 1
        assert client.visits == scene.followers

    scene.play(main)


def test_a_client_that_only_watches_gets_each_event_once(scene):
    async def main():
        client = await scene.client()
        async with client.watch(prefix="key") as events:
            revisions = [await scene.healthy.put("key", "before")]
            seen = [await anext(events)]
            await scene.stall()
            revisions += [await scene.healthy.put("key", "during") for _ in range(2)]
            with trio.fail_after(6):
                seen += [await anext(events) for _ in range(2)]
            revisions.append(await scene.healthy.put("key", "after"))
            seen.append(await anext(events))
        assert [event.revision for event in seen] == revisions

    scene.play(main)


def test_callers_that_give_up_early_do_not_keep_their_client_from_moving(scene):
    async def main():
        client = await scene.client(timeout_s=0.2)
        await scene.stall()
        with pytest.raises(Unavailable):
            await client.get("large")
        await trio.sleep(5)
        assert await client.get("large")

    scene.play(main)


@pytest.mark.parametrize("ttl", [2, 10])
@pytest.mark.parametrize("phase", [0, 0.1, 0.2])
def test_a_lock_survives_the_move(scene, ttl, phase):
    async def main():
        client = await scene.client()
        async with client.lock("job", ttl=ttl) as held:
            await trio.sleep(ttl * (1 + phase))
            scene.lose_requests()
            await trio.sleep(2 * ttl)
            assert (await scene.healthy.leader("job")).key == held.key
        assert client.visits == scene.followers

    scene.play(main)


def test_a_lease_survives_a_member_that_refuses_each_keep_alive_at_once(scene):
    async def main():
        client = await scene.client()
        async with client.lease(20):
            scene.network.isolate(scene.first, scene.store.members)
            await trio.sleep(25)

    scene.play(main)


def test_a_waiter_gets_a_lock_whose_release_its_member_has_missed(scene):
    async def hold(task_status):
        async with scene.healthy.lock("job"):
            task_status.started()
            await trio.sleep(3)
            await scene.stall()

    async def main():
        client = await scene.client()
        await scene.nursery.start(hold)
        async with client.lock("job", wait=10):
            assert client.visits == scene.followers

    scene.play(main)


def test_a_user_who_may_not_read_the_probes_key_moves_too(monkeypatch):
    scene = Scene(Secured(), monkeypatch)

    async def main():
        client = await scene.client(credentials=("alice", b"alice"))
        await scene.stall()
        await client.put("alice/key", "value")
        assert client.visits == scene.followers

    scene.play(main)


@pytest.mark.parametrize("phase", [0, 0.4, 0.8, 1.2])
@pytest.mark.parametrize("is_stalled", [False, True])
def test_a_short_lease_needs_a_login_elsewhere_for_a_stall_but_not_an_election(
    monkeypatch, is_stalled, phase
):
    scene = Scene(Secured(), monkeypatch)

    async def main():
        client = await scene.client(credentials=("root", b"root"))
        async with client.lock("job", ttl=5):
            await trio.sleep(5 + phase)
            if is_stalled:
                scene.lose_requests()
            else:
                leader = scene.store.service.nodes[scene.leader].process
                leader.pause(leader.now_us() + 6_000_000)
            await trio.sleep(12)
        assert (scene.dials == {scene.first: 1}) != is_stalled

    scene.play(main)


def test_a_client_moves_while_its_login_waits_at_a_stalled_member(monkeypatch):
    scene = Scene(Secured(), monkeypatch)

    async def main():
        await scene.stall()
        client = await scene.client(credentials=("alice", b"alice"))
        assert client.visits == scene.followers

    scene.play(main)


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_near_members_that_cannot_serve_lose_against_far_ones_that_can(monkeypatch, is_cut_off):
    scene = Scene(VirtualStore(1, nodes=5), monkeypatch)
    near = scene.followers[:2]
    far = [*scene.followers[2:], scene.leader]
    for member in far:
        scene.delay(CLIENTS, member, 0.45)

    async def main():
        client = await scene.client(timeout_s=20)
        if is_cut_off:
            scene.network.partition(near, far)
        await scene.stall(*near)
        assert await client.get("large")
        assert client.visits[-1] in far

    scene.play(main)


def test_a_member_of_another_store_is_no_way_out(scene):
    async def main():
        client = await scene.client()
        scene.cluster_ids[scene.followers[1]] = "another store"
        await scene.stall()
        assert await client.get("large")
        assert client.visits == [scene.first, scene.leader]

    scene.play(main)


def test_a_snapshot_that_is_being_read_is_finished_first(scene):
    async def main():
        client = await scene.client()
        parts = client._snapshot(stale=False)
        await anext(parts)
        await scene.stall()
        with pytest.raises(Unavailable):
            await client.get("large")
        async for _ in parts:
            pass
        assert await client.get("large")

    scene.play(main)


async def congest(scene, members, delay_max_s):
    """Make the round trip to these members 0.3 s longer in each second."""
    for step in range(1, round(delay_max_s / 0.3)):
        for member in members:
            scene.delay(CLIENTS, member, 0.15 * step)
        await trio.sleep(1)


def test_a_lock_survives_a_member_that_gets_ever_slower(scene):
    async def main():
        client = await scene.client()
        async with client.lock("job"):
            scene.nursery.start_soon(congest, scene, [scene.first], 8)
            await read_and_write(client, 40)
        assert client.visits == scene.followers

    scene.play(main)


def test_a_client_gets_its_answers_while_all_members_get_slower(scene):
    async def main():
        client = await scene.client(timeout_s=30)
        scene.nursery.start_soon(congest, scene, scene.store.members, 6)
        await read_and_write(client, 90)
        assert len(client.visits) <= 4

    scene.play(main)


# --- clients that stay


def test_waits_by_design_open_no_further_connection(scene):
    async def wait_for_lock(client):
        async with client.lock("job"):
            pytest.fail("the lock has two holders")

    async def main():
        waiter, watcher = await scene.client(), await scene.client()
        async with scene.healthy.lock("job"), watcher.watch("quiet") as events:
            with trio.move_on_after(30):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(wait_for_lock, waiter)
                    await anext(events)
        assert scene.dials == {scene.first: 2}

    scene.play(main)


def test_only_clients_that_wait_send_probes_and_only_to_a_member_without_reads(scene, monkeypatch):
    reads, confirmations = scene.store.members[scene.first].reads, []
    confirm = reads.confirm
    monkeypatch.setattr(reads, "confirm", lambda told: confirm(told) or confirmations.append(told))

    async def watch(client):
        async with client.watch("quiet", after=1) as events:
            await anext(events)

    async def main():
        clients = []
        for _ in range(10):
            clients.append(await scene.client())
        await trio.sleep(5)
        assert not confirmations
        for client in clients:
            scene.nursery.start_soon(watch, client)
        await trio.sleep(20)
        assert 0 < len(confirmations) <= len(clients) * 20 / STALLED_S
        for number in range(40):
            if number == 10:
                confirmations.clear()
            await clients[0].get("key")
            await trio.sleep(0.5)
        assert len(confirmations) == 30

    scene.play(main)


async def read_and_write(client, seconds):
    until_s = trio.current_time() + seconds
    while trio.current_time() < until_s:
        revision = await client.put("key", "value")
        assert (await client.get("key")).modified == revision
        await trio.sleep(0.05)  # Or a healthy member would serve thousands in a virtual second.


def test_a_client_stays_while_all_disks_are_slow(scene):
    async def hang_disks():
        processes = [node.process for node in scene.store.service.nodes.values()]
        while True:
            for process in processes:
                process.hang_disk()
            await trio.sleep(4)
            for process in processes:
                process.release_disk()
            await trio.sleep(0.1)

    async def main():
        client = await scene.client(timeout_s=30)
        scene.nursery.start_soon(hang_disks)
        await read_and_write(client, 40)
        assert client.visits == [scene.first]

    scene.play(main)


@pytest.mark.parametrize("pause_s", [2.5, 3.5, 4.5, 7])
def test_a_client_stays_while_all_reads_are_slow(scene, pause_s):
    """All members hold back their reads, and answer them together after each pause."""
    held = []

    async def release():
        while True:
            await trio.sleep(pause_s)
            while held:
                held.pop()()

    async def main():
        client = await scene.client(timeout_s=30)
        for member in scene.store.members.values():
            confirm = member.reads.confirm
            member.reads.confirm = lambda told, confirm=confirm: held.append(partial(confirm, told))
        scene.nursery.start_soon(release)
        await read_and_write(client, 40)
        assert client.visits == [scene.first]

    scene.play(main)


def test_a_client_settles_when_all_members_are_far_away(scene):
    async def main():
        client = await scene.client(timeout_s=30)
        for member in scene.store.members:
            scene.delay(CLIENTS, member, 1.5)
        await read_and_write(client, 60)
        assert len(client.visits) <= 2

    scene.play(main)


def test_a_client_stays_while_no_member_serves(scene):
    async def main():
        client = await scene.client(timeout_s=40)
        for member in scene.store.members.values():
            member.reads.confirm = lambda told: None
        with pytest.raises(Unavailable):
            await client.get("key")
        assert client.visits == [scene.first]
        assert 1 < scene.dials.total() <= 12

    scene.play(main)


def test_the_time_that_a_probe_spends_on_a_slow_link_is_no_stall():
    async def main():
        stall = MemberStall(lambda *request: None)
        stall.probe(0)
        asked_s = trio.current_time()
        await trio.sleep(20)
        stall.responded(asked_s, None)
        assert stall.duration_s == 0
        await trio.sleep(1)
        asked_s = trio.current_time()
        await trio.sleep(20)
        stall.responded(asked_s, None)
        assert stall.duration_s == 1

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_mutant_that_moves_without_asking_the_other_member(scene, monkeypatch):
    async def any_member(connections, addresses, *rest):
        return addresses[0]

    monkeypatch.setattr(client_module, "find_serving_member", any_member)
    with pytest.raises(ExceptionGroup) as caught:
        test_a_client_stays_while_all_reads_are_slow(scene, 7)
    assert caught.group_contains(AssertionError)
