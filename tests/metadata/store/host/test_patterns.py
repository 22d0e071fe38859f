"""Conditions, shared leases, pages and updates, on virtual time, and their mutants."""

from contextlib import suppress

import pytest
import trio

import metadata
from metadata import ConditionFailed, Conflict, LeaseLost, Locked, OutcomeUnknown
from metadata.store.host import shared_leases
from metadata.store.host.leases import Lease
from metadata.store.host.member import LocalStore
from metadata.store.operations import Delete, Put
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual_hosts import on_a_follower


@pytest.mark.parametrize(
    "mistake",
    [
        lambda a, b, field: a and b,
        lambda a, b, field: a or b,
        lambda a, b, field: not a,
        lambda a, b, field: 0 < field < 5,
        lambda a, b, field: field in (1, 2),
        lambda a, b, field: field and a,
        lambda a, b, field: all([a, b]),
    ],
)
def test_a_condition_has_no_truth_value(mistake):
    with pytest.raises(TypeError, match=r"when=\[a, b\]"):
        mistake(metadata.created("a") == 1, metadata.value("b") != "", metadata.version("c"))


@on_a_follower
async def test_the_result_of_a_transaction_has_no_truth_value(store, nursery, members):
    refused = await store.txn([metadata.version("a") == 1], [metadata.put("a", "")])
    with pytest.raises(TypeError, match="succeeded"):
        bool(refused)


# --- shared leases


async def lead(store, name, lease, ended, *, task_status):
    try:
        async with store.elect(name, lease=lease) as held:
            task_status.started(held)
            await trio.sleep_forever()
    except LeaseLost:
        ended.append(name)


@on_a_follower
async def test_many_elections_need_one_lease(store, nursery, members):
    ended = []
    async with store.lease(3) as lease:
        await store.put("mine", "", lease=lease)
        leads = [await nursery.start(lead, store, f"job/{n}", lease, ended) for n in range(20)]
        async with store.lock("short", lease=lease) as short:
            await trio.sleep(10)
        await store.delete(leads[0].key)
        await trio.sleep(10)
        assert [each.is_held for each in leads] == [False] + [True] * 19
        assert (ended, short.is_held) == (["job/0"], False)
        assert [(each.id, each.keys) for each in await store.leases()] == [(lease.id, 20)]
    assert len(ended) == 20 and not await store.count()
    with pytest.raises(LeaseLost):
        async with store.lock("late", lease=lease):
            pytest.fail("the lease has ended")
    await trio.sleep(1)
    assert not nursery.child_tasks


@on_a_follower
async def test_contenders_with_one_lease_exclude_each_other(store, nursery, members):
    holders, tokens = [], []

    async def work():
        async with store.lock("cron", lease=lease) as held:
            holders.append(held)
            await trio.sleep(1)
            assert holders == [held] and await store.leader("cron")
            tokens.append(holders.pop().token)

    async with store.lease(3) as lease, trio.open_nursery() as workers:
        for _ in range(3):
            workers.start_soon(work)
        await trio.sleep(0.5)
        with pytest.raises(Locked):
            async with store.lock("cron", lease=lease, wait=0.1):
                pytest.fail("two hold it")
    assert tokens == sorted(set(tokens)) and len(tokens) == 3


@on_a_follower
async def test_a_holder_stops_before_its_lease_is_revoked(store, nursery, members):
    seen = []

    async def hold(*, task_status):
        with suppress(LeaseLost):
            async with store.lock("cron", lease=lease) as held:
                task_status.started()
                try:
                    await trio.sleep_forever()
                finally:
                    with trio.CancelScope(shield=True):
                        await trio.sleep(0.5)
                        seen.extend([held.is_held, await store.count()])

    async with store.lease(60) as lease:
        await nursery.start(hold)
    await trio.sleep(2)
    assert seen == [False, 1]


@on_a_follower
async def test_a_member_that_is_cut_off_stops_leading_in_time(store, nursery, members):
    async def keep(*, task_status):
        with suppress(LeaseLost):
            async with store.lease(3) as lease:
                task_status.started(lease)
                try:
                    await trio.sleep_forever()
                finally:  # Its task is slow to leave.
                    with trio.CancelScope(shield=True):
                        await trio.sleep(20)

    ended, me = [], store.member.me.node
    held = await nursery.start(lead, store, "boss", await nursery.start(keep), ended)
    members.service.network.partition([me], [*members.members.keys() - {me}])
    other = virtual_hosts.local(members, max(members.members.keys() - {me}), nursery)
    await trio.sleep(2.9)
    assert not held.is_held
    async with other.elect("boss"):
        assert not (await other.txn([held.is_owner], [metadata.put("a", "")])).succeeded
        await trio.sleep(1)
        assert "boss" in ended


@on_a_follower
async def test_a_key_is_deleted_after_an_outage(store, nursery, members):
    async with store.lease(600) as lease:
        async with store.lock("cron", lease=lease):
            members.service.network.partition([1], [2], [3])
            left_at = trio.current_time()
        assert trio.current_time() - left_at < 1.01
        await trio.sleep(25)
        members.service.network.heal()
        await trio.sleep(15)
        assert lease.is_held and not await store.count()


@on_a_follower
async def test_a_put_that_arrives_after_its_deletion_leaves_no_key(store, nursery, members):
    """While an older write is unanswered, the store still accepts the one that was given up."""
    writes, delayed = store.member.writes, []
    submit = writes.submit

    async with store.lease(600) as lease:
        writes.submit = lambda *write: delayed.append(write)
        nursery.start_soon(store.put, "older", "")
        await trio.sleep(0.1)
        with trio.move_on_after(0.1) as giving_up:
            nursery.start_soon(restore_after, 0.05, writes, submit)
            async with store.lock("cron", lease=lease):
                pytest.fail("its put was delayed")
        assert giving_up.cancelled_caught
        older, (key, put, _) = delayed
        submit(key, put, lambda answer, again: None)
        await trio.sleep(0.1)
        submit(*older)
        await trio.sleep(5)
        assert [each.key for each in await store.range()] == [b"older"]


async def restore_after(seconds, writes, submit):
    await trio.sleep(seconds)
    writes.submit = submit


def failing(store, kind, error):
    write = store._write

    async def replacement(operation):
        if type(operation) is not kind:
            return await write(operation)
        if error is OutcomeUnknown:
            await write(operation)
        raise error("as the test wants")

    store._write = replacement


@on_a_follower
async def test_a_put_with_an_unknown_outcome_leaves_no_key(store, nursery, members):
    failing(store, Put, OutcomeUnknown)
    async with store.lease(600) as lease:
        with pytest.raises(OutcomeUnknown):
            async with store.lock("cron", lease=lease):
                pytest.fail("its put has failed")
        assert not await store.count()


@on_a_follower
async def test_a_key_that_may_not_be_deleted_ends_the_lease(store, nursery, members):
    failing(store, Delete, metadata.PermissionDenied)
    with pytest.raises(LeaseLost, match="given up to free"):
        async with store.lease(600) as lease, store.lock("cron", lease=lease):
            pass
    assert not await store.count()


@on_a_follower
async def test_the_loss_of_a_lease_cancels_a_loop_that_contends_again(store, nursery, members):
    with pytest.raises(LeaseLost, match="revoked"):
        async with store.lease(60) as lease:
            await store.revoke(lease)
            for _ in range(3):
                with suppress(LeaseLost):
                    async with store.elect("boss", lease=lease):
                        pass
            pytest.fail("the loop never yields, and so stops the event loop")


@on_a_follower
async def test_only_a_lease_that_this_store_keeps_is_shared(store, nursery, members):
    async with virtual_hosts.local(members, 1, nursery).lease(60) as lease:
        with pytest.raises(metadata.InvalidRequest, match="another"):
            store.lock("cron", lease=lease)
        with pytest.raises(TypeError, match=r"store\.lease"):
            store.lock("cron", lease=lease.id)
        with pytest.raises(TypeError, match="not both"):
            store.elect("cron", lease=lease, ttl=5)


# --- pages and updates


@on_a_follower
async def test_pages_show_one_revision(store, nursery, members):
    names = [b"a/", b"a/\0", b"a/1", b"a/2", b"a/\xff", b"a/\xff\xff"]
    for size in (1, 2, 4, 6, 7):
        await store.txn(then=[metadata.put(name, "old") for name in (b"a", *names, b"a0")])
        whole, pages = await store.range(prefix="a/"), []
        async for page in store.pages(prefix="a/", page_size=size):
            pages.append(page)
            await store.delete(prefix="")
        assert pages == [whole[at : at + size] for at in range(0, 6, size)]
        assert {page.revision for page in pages} == {whole.revision}
    (empty,) = [page async for page in store.pages()]
    assert (empty, empty.revision) == ([], whole.revision + 1)

    pages = store.pages(revision=whole.revision, page_size=1, keys_only=True)
    assert (await anext(pages))[0][:2] == (b"a", b"")
    await store.compact(empty.revision)
    with pytest.raises(metadata.Compacted):
        await anext(pages)


@on_a_follower
async def test_start_and_end_narrow_a_prefix(store, nursery, members):
    await store.txn(then=[metadata.put(name, "") for name in ("a", "b1", "b2", "b3", "c")])
    for bounds, keys in [
        ({"start": "b2"}, b"b2 b3"),
        ({"end": "b2"}, b"b1"),
        ({"start": "a", "end": "d"}, b"b1 b2 b3"),
        ({"start": "c"}, b""),
    ]:
        assert [each.key for each in await store.range(prefix="b", **bounds)] == keys.split()
        assert await store.count(prefix="b", **bounds) == len(keys.split())


def increment(value):
    return str(int(value or 0) + 1)


@on_a_follower
async def test_concurrent_updates_lose_nothing(store, nursery, members):
    async with trio.open_nursery() as updaters:
        for _ in range(20):
            updaters.start_soon(store.update, "count", increment)
    await store.put("leased", "1", lease=await store.grant(60))
    for key, value in (("count", b"21"), ("leased", b"2"), ("new", b"1")):
        written = await store.update(key, increment)
        assert (written, written.value) == (await store.get(key), value)
        assert bool(written.lease) == (key == "leased")


@on_a_follower
async def test_an_update_that_fails_writes_nothing(store, nursery, members):
    async with store.lock("cron") as former:
        await store.update("count", increment, when=[former.is_owner])
    with pytest.raises(ConditionFailed):
        await store.update("count", increment, when=[former.is_owner])
    with pytest.raises(TypeError, match="text or bytes"):
        await store.update("count", lambda value: None)

    async def get_and_change(key, get=store.get):
        found = await get(key)
        await store.put(key, found.value)
        return found

    store.get = get_and_change
    with pytest.raises(Conflict, match="3 attempts"):
        await store.update("count", increment, attempts=3)
    (found,) = await store.range()
    assert (found.value, found.version) == (b"1", 4)


# --- mutants


def end_alone(lease, reason):
    lease._until = -1


def share_without_deadline(lease, scope, left, share=Lease._share):
    made = share(lease, scope, left)
    made._until = scope.deadline = float("inf")
    lease._shares.clear()
    return made


async def revoke_at_once(store, lease):
    await store.revoke(lease)


async def delete_once(contender, delete=shared_leases._Contender._delete):
    await delete(contender)
    return True


class AlwaysEqual:
    __hash__ = None

    def __eq__(self, other):
        return metadata.version("any") == 0


async def read_the_newest(store, *, revision=0, read=LocalStore.range, **options):
    return await read(store, **options)


MUTANTS = {
    "contenders with one lease have one key": (
        "metadata.store.host.shared_leases.key_of",
        lambda name, lease, share, limit: b"%b/%x" % (name, lease),
        test_contenders_with_one_lease_exclude_each_other,
    ),
    "a lease ends without its locks": (
        "metadata.store.host.leases.Lease._end",
        end_alone,
        test_a_holder_stops_before_its_lease_is_revoked,
    ),
    "a lease is revoked while its holders work": (
        "metadata.store.host.leases._revoke",
        revoke_at_once,
        test_a_holder_stops_before_its_lease_is_revoked,
    ),
    "a share does not expire with its lease": (
        "metadata.store.host.leases.Lease._share",
        share_without_deadline,
        test_a_member_that_is_cut_off_stops_leading_in_time,
    ),
    "a deletion is not repeated": (
        "metadata.store.host.shared_leases._Contender._delete",
        delete_once,
        test_a_key_is_deleted_after_an_outage,
    ),
    "any answered deletion is final": (
        "metadata.store.host.member.LocalStore._next_write_is_barrier",
        lambda store: True,
        test_a_put_that_arrives_after_its_deletion_leaves_no_key,
    ),
    "a former holder is still the owner": (
        "metadata.store.host.locks.Held.is_owner",
        metadata.version("any") == 0,
        test_an_update_that_fails_writes_nothing,
    ),
    "each page is of the newest revision": (
        "metadata.store.host.store.Store.range",
        read_the_newest,
        test_pages_show_one_revision,
    ),
    "an update overwrites a change": (
        "metadata.store.host.patterns.modified",
        lambda key: AlwaysEqual(),
        test_concurrent_updates_lose_nothing,
    ),
}


@pytest.mark.parametrize(("place", "mistake", "test"), MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_is_caught(place, mistake, test, monkeypatch):
    monkeypatch.setattr(place, mistake)
    with pytest.raises(BaseExceptionGroup) as raised:
        test()
    assert raised.group_contains((AssertionError, LeaseLost, pytest.fail.Exception))
