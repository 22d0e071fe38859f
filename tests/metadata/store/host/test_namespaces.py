"""Namespaces, and ranges of keys in transactions."""

from random import Random

import pytest
import trio

import metadata
from metadata import InvalidRequest, LeaseLost, Locked, delete, get, put
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore
from tests.kits.store.virtual_hosts import on_a_follower

KEYS = [b"\0", b"a", b"a/", b"a/1", b"a\xff", b"b", b"\xff", b"\xff\xff"]


def random_span(random):
    key, other = random.choices(KEYS, k=2)
    spans = [{"prefix": key}, {"prefix": ""}, {"start": key}, {"end": key}]
    return random.choice([*spans, {"start": key, "end": other}])


def is_within(key, prefix=b"", start=b"", end=None):
    return key.startswith(prefix or b"") and start <= key and (end is None or key < end)


@pytest.mark.parametrize("prefix", [b"shop/", b"a", b"a\xff", b"\xff", b""])
def test_a_namespace_is_like_a_dict_and_touches_nothing_else(prefix):
    members, random, model = VirtualStore(1), Random(prefix), {}
    neighbours = {prefix, prefix[:-1], b"shop0", b"b", b"\xfe\xff"} - {b""} if prefix else set()

    async def main(nursery):
        store = virtual_hosts.local(members, members.leader(), nursery)
        await store.txn(then=[put(key, "theirs") for key in neighbours])
        space = store.namespace(prefix[:1]).namespace(prefix[1:])
        async with space.view("") as view:
            for step in range(60):
                key, value, span = random.choice(KEYS), b"%d" % step, random_span(random)
                await space.put(key, value)
                model[key] = value
                wanted = sorted(each for each in model.items() if is_within(each[0], **span))
                assert [each[:2] for each in await space.range(**span)] == wanted
                pages = space.pages(page_size=2, **span)
                assert [each[:2] async for page in pages for each in page] == wanted
                if step % 3 == 0:
                    done = await space.txn(
                        [metadata.value(key) == value], [get(**span), delete(**span), get(**span)]
                    )
                    before, count, after = done.results
                    assert ([each[:2] for each in before], count, after) == (
                        wanted,
                        len(wanted),
                        [],
                    )
                    for gone, _ in wanted:
                        del model[gone]
            await trio.sleep(1)
            assert view == model
        everything = {each.key: each.value for each in await store.range()}
        theirs = dict.fromkeys(neighbours, b"theirs")
        assert everything == theirs | {prefix + key: value for key, value in model.items()}

    virtual_hosts.run(members, main)


@on_a_follower
async def test_events_have_the_keys_of_the_namespace(store, nursery, members):
    async with store.namespace("shop/").watch() as events:
        for key in ("shop/a", "shop/", "shop0", "shop/a"):
            await store.put(key, "")
        await store.delete(prefix="")
        seen = [await anext(events) for _ in range(3)]
    assert [each.key for each in seen] == [b"a"] * 3
    assert (seen[1].current.key, seen[1].previous.key, seen[2].value) == (b"a", b"a", None)


@on_a_follower
async def test_a_lock_has_one_name_in_the_whole_store(store, nursery, members):
    shop, mail = store.namespace("shop/"), store.namespace("mail/")
    async with shop.elect("boss", "me") as held, mail.lock("boss"), shop.observe("boss") as leaders:
        assert (held.name, (await anext(leaders)).key) == ("boss", held.key)
        assert (await store.leader("shop/boss")).key == b"shop/" + held.key
        with pytest.raises(Locked, match="not re-entrant"):
            async with store.lock("shop/boss", wait=0):
                pytest.fail("two hold it")
        for each in (store, shop, mail):
            assert (await each.txn([held.is_owner], [put("a", "")])).succeeded
        await shop.delete(held.key)  # an early release, and no loss
        await trio.sleep(1)
        assert not (await mail.txn([held.is_owner], [put("a", "")])).succeeded


@on_a_follower
async def test_namespaces_share_leases_and_see_losses(store, nursery, members):
    async with store.namespace("mail/").lease(60) as lease:
        with pytest.raises(LeaseLost, match="deleted"):
            async with store.namespace("shop/").lock("cron", lease=lease):
                await store.delete(prefix="shop/")
                await trio.sleep_forever()


@on_a_follower
async def test_mistakes_are_refused(store, nursery, members):
    for each in (store, store.namespace("shop/")):
        for call in (
            each.put("", "a"),
            each.get(""),
            each.delete(""),
            each.txn([metadata.version("") == 0]),
            each.txn(then=[get("")]),
        ):
            with pytest.raises(InvalidRequest, match=r"^the key must not be empty$"):
                await call
        with pytest.raises(InvalidRequest, match="also deletes"):
            await each.txn(then=[delete(prefix="a"), put("ab", "")])
    for mistake in (get, delete, lambda: get("a", prefix="a"), lambda: store.namespace(1)):
        with pytest.raises(TypeError):
            mistake()
    with pytest.raises(InvalidRequest, match="end is empty"):
        delete(start="a", end="")


async def test_a_client_gets_a_large_range_from_a_transaction(member):
    async with metadata.connect(member) as store:
        shop = store.namespace("shop/")
        for number in range(10):
            await shop.put(f"{number}", bytes(1_000_000))
        found, count = (await shop.txn(then=[get(prefix=""), delete(prefix="")])).results
        assert [each[:2] for each in found] == [(b"%d" % n, bytes(1_000_000)) for n in range(count)]
        assert (count, await store.count()) == (10, 0)
