"""Semaphores, locks with longer names, and what a lock costs, on virtual time."""

from itertools import product
from random import Random

import pytest
import trio

import metadata
from metadata import LeaseLost, Locked, OutcomeUnknown, StoreLimits
from metadata.store.host import queues
from metadata.store.locks import blockers, holder_count, is_key_of, key_of
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore
from tests.kits.store.virtual_hosts import on_a_follower
from tests.metadata.store.host.virtual_clients import VirtualClients


def may_enter(limits, at):
    """The manual's rule, for the contender at this position of a queue."""
    return at < min(limits[: at + 1])


def test_the_rule_holds_for_all_short_queues():
    for limits in product((1, 2, 3, 5), repeat=4):
        keys = [key_of(b"a.limit=9", 7, at, limit) for at, limit in enumerate(limits)]
        assert all(is_key_of(key, b"a.limit=9", 7) for key in keys)
        entered = [may_enter(limits, at) for at in range(4)]
        assert holder_count(keys) == sum(entered)
        nearest_first = [[(key,) for key in keys[:at]][::-1] for at in range(4)]
        assert [not blockers(*pair) for pair in zip(nearest_first, limits, strict=True)] == entered


class Contender:
    def __init__(self, store, limit, **options):
        self.limit, self.held, self.leave = limit, None, trio.Event()
        self._lock = store.lock("calls", limit=limit, **options)

    async def run(self):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._hold)
            await self.leave.wait()
            nursery.cancel_scope.cancel()

    async def _hold(self):
        async with self._lock as self.held:
            await trio.sleep_forever()


async def join(nursery, store, limit, **options):
    contender = Contender(store, limit, **options)
    nursery.start_soon(contender.run)
    await trio.sleep(0.1)
    return contender


@on_a_follower
async def test_exactly_those_enter_whom_the_rule_admits(store, nursery, members):
    random, queue = Random(1), []
    stores = [store, virtual_hosts.local(members, members.leader(), nursery)]
    async with store.lease(600) as lease, trio.open_nursery() as contenders:
        for step in range(150):
            if len(queue) > random.randrange(12):
                queue.pop(random.randrange(len(queue))).leave.set()
                await trio.sleep(0.1)
            else:
                limit = random.choice([1, 2, 3, 3, 3, 4, 4, 4, 40])
                own = random.choice(stores)
                options = {"lease": lease} if own is store and step % 2 else {"ttl": 600}
                queue.append(await join(contenders, own, limit, **options))
            limits = [each.limit for each in queue]
            wanted = [may_enter(limits, at) for at in range(len(queue))]
            assert [each.held is not None for each in queue] == wanted
        contenders.cancel_scope.cancel()
    assert not await store.count()
    assert not any(each._key_watches._watches for each in stores)


@on_a_follower
async def test_a_dead_waiter_takes_only_its_own_place(store, nursery, members):
    holders = [await join(nursery, store, 2) for _ in range(2)]
    lease = await store.grant(600)
    await store.put(key_of(b"calls", lease, limit=2), "", lease=lease)
    last = await join(nursery, store, 2)
    for holder in holders:
        assert last.held is None
        holder.leave.set()
        await trio.sleep(0.1)
    assert last.held.is_held


@on_a_follower
async def test_a_holder_of_a_semaphore_loses_only_its_own_place(store, nursery, members):
    other = await join(nursery, store, 2)
    with pytest.raises(LeaseLost, match="deleted"):
        async with store.lock("calls", limit=2, wait=0) as held:
            assert held.token > other.held.token
            await store.revoke(held.lease)
            await trio.sleep_forever()
    fenced = [(await store.txn([each.is_owner])).succeeded for each in (other.held, held)]
    assert fenced == [True, False]
    with pytest.raises(metadata.InvalidRequest, match="limit"):
        store.lock("calls", limit=0)


@on_a_follower
async def test_a_release_wakes_no_more_waiters_than_the_limit(store, nursery, members):
    queue = [await join(nursery, store, 3, ttl=600) for _ in range(60)]
    assert len(store._watches) == 3 + 59  # of the holders, and one for each key but the last
    woken, wake = [], queues._Waiter.wake
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(queues._Waiter, "wake", lambda *given: woken.append(wake(*given)))
        for at in range(1, 20):  # The first holder stays.
            woken.clear()
            queue[at].leave.set()
            await trio.sleep(0.1)
            assert 0 < len(woken) <= 3 and queue[at + 2].held and not queue[at + 3].held


@on_a_follower
async def test_a_waiter_without_space_for_watches_reads_the_queue(store, nursery, members):
    store._has_space_for_watch = lambda: False
    first, _, last = [await join(nursery, store, 2) for _ in range(3)]
    await trio.sleep(3)
    assert not (store._watches or last.held)
    first.leave.set()
    await trio.sleep(1.5)
    assert last.held


@on_a_follower
async def test_longer_names_are_other_locks(store, nursery, members):
    async def add_others():
        others = [key_of(b"shop/%d" % number, len(added)) for number in range(40)]
        added.append(await store.txn(then=[metadata.put(key, "other", lease) for key in others]))

    added, lease = [], await store.grant(600)
    await add_others()
    async with store.observe("shop") as leaders:
        assert await store.leader("shop") is None
        async with store.elect("shop", "me", wait=0) as held:
            await add_others()
            assert (await store.leader("shop")).key == held.key
            with pytest.raises(Locked):
                async with store.lock("shop", wait=1):
                    pytest.fail("two hold it")
        seen = [await anext(leaders) for _ in range(3)]
        assert [each and each.value for each in seen] == [None, b"me", None]


# --- the grant and the key in one log entry


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_an_uncontended_lock_takes_two_log_entries_and_no_read(role):
    members = VirtualStore(1)
    leader = members.leader()
    number = leader if role == "leader" else min(members.members.keys() - {leader})

    async def main(nursery):
        store = virtual_hosts.local(members, number, nursery)
        await store.put("opens the session", "")
        store._read = None
        for limit in (1, 5):
            before = store.member.replica.applied
            async with store.lock("cron", limit=limit):
                pass
            assert store.member.replica.applied - before == 2

    virtual_hosts.run(members, main)


def delay_writes(store, count):
    """Hold back the next writes, as if they had been sent. Return the list that collects them."""
    writes, delayed = store.member.writes, []
    submit = writes.submit

    def delay(*write):
        delayed.append(write)
        if len(delayed) == count:
            writes.submit = submit

    writes.submit = delay
    return delayed


@on_a_follower
async def test_a_key_that_overtakes_its_grant_is_written_again(store, nursery, members):
    await store.put("opens the session", "")
    delay_writes(store, 1)
    async with store.lock("cron") as held:
        assert (await store.leader("cron")).key == held.key


@on_a_follower
async def test_a_grant_that_arrives_after_its_revocation_leaves_no_key(store, nursery, members):
    """While an older write is unanswered, the store still accepts those that were given up."""
    await store.put("opens the session", "")
    delayed = delay_writes(store, 3)
    nursery.start_soon(store.put, "older", "")
    await trio.sleep(0.1)
    with trio.move_on_after(0.1):
        async with store.lock("cron", ttl=600):
            pytest.fail("its writes were delayed")
    older, *given_up = delayed
    for key, write, _ in given_up:
        store.member.writes.submit(key, write, lambda answer, again: None)
    await trio.sleep(0.05)
    store.member.writes.submit(*older)
    await trio.sleep(5)
    assert not (await store.count(prefix="cron/") or await store.leases())


@on_a_follower
async def test_a_late_answer_gives_no_lock(store, nursery, members):
    write = store._write

    async def paused(operation):
        answer = await write(operation)
        await trio.sleep(3)
        return answer

    store._write = paused
    with pytest.raises(LeaseLost):
        async with store.lock("cron", ttl=2):
            pytest.fail("its lease has expired")


def test_attempts_in_an_outage_leave_one_revocation_and_then_no_key(monkeypatch):
    members = VirtualStore(1)
    leader = members.leader()
    clients = VirtualClients(members, monkeypatch)

    async def main(nursery):
        store = await clients.connect(nursery, leader, timeout_s=2)
        await store.put("opens the session", "")
        for one, other in product(members.members, repeat=2):
            if one != other:
                clients.network.cut(one, other)
        for _ in range(4):
            with pytest.raises(OutcomeUnknown):
                async with store.lock("cron", ttl=600):
                    pytest.fail("there is no majority")
        assert len(store._failed_grants) == 1
        clients.network.heal()
        await trio.sleep(15)
        assert not (await store.count(prefix="cron/") or store._failed_grants)

    virtual_hosts.run(members, main)


@on_a_follower
async def test_a_cancelled_attempt_does_not_wait_for_a_silent_store(store, nursery, members):
    await store.put("opens the session", "")
    delayed = delay_writes(store, 3)
    with trio.move_on_after(0.2) as scope:
        async with store.lock("cron", ttl=600):
            pytest.fail("its writes were delayed")
    assert trio.current_time() - scope.deadline < 0.1  # virtual time
    assert len(delayed) == 3, "the revocation follows the grant and the key"


def test_a_queue_may_be_longer_than_a_transaction_may_read(monkeypatch):
    members = VirtualStore(1, StoreLimits(transaction_keys=1))
    clients = VirtualClients(members, monkeypatch)

    async def main(nursery):
        store = await clients.connect(nursery, members.leader())
        async with trio.open_nursery() as contenders:
            assert all([(await join(contenders, store, 4)).held for _ in range(4)])
            contenders.cancel_scope.cancel()

    virtual_hosts.run(members, main)


# --- mutants

MUTANTS = {
    "only a contender's own limit counts": (
        "metadata.store.locks.limit_of",
        lambda key: 100,
        test_exactly_those_enter_whom_the_rule_admits,
    ),
    "a key enters if its own write has read few others": (
        "metadata.store.host.own_leases.blockers",
        lambda older, limit: (),
        test_exactly_those_enter_whom_the_rule_admits,
    ),
    "any answered revocation is final": (
        "metadata.store.host.member.LocalStore._next_write_is_barrier",
        lambda store: True,
        test_a_grant_that_arrives_after_its_revocation_leaves_no_key,
    ),
    "a lease is not checked on entering": (
        "metadata.store.host.leases.Lease.check",
        lambda lease: None,
        test_a_late_answer_gives_no_lock,
    ),
}


@pytest.mark.parametrize(("place", "mistake", "test"), MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_is_caught(place, mistake, test, monkeypatch):
    monkeypatch.setattr(place, mistake)
    with pytest.raises(BaseExceptionGroup) as raised:
        test()
    assert raised.group_contains((AssertionError, pytest.fail.Exception))
