"""Members as processes: how a store begins, and how members come and go."""

import shutil
from collections.abc import AsyncIterator
from itertools import permutations
from pathlib import Path

import pytest
import trio

from metadata.store.errors import Unavailable
from metadata.store.host.client import connect
from metadata.store.host.store import Store
from tests.kits.soak import first
from tests.kits.waiting import until
from tests.metadata.store.host.processes import OPEN, PATIENCE_S, Members, members

pytestmark = pytest.mark.live


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[Members]:
    """Not started."""
    async with members(tmp_path, 3) as found:
        yield found


async def voting(store: Store, *addresses: str) -> None:
    """Return when these are the voters, and are all members there are."""
    with trio.fail_after(PATIENCE_S):
        while True:
            if {m.address for m in await store.members() if m.votes} == set(addresses):
                return
            await trio.sleep(0.05)


@pytest.mark.parametrize("order", first(1, permutations([1, 2, 3])))
async def test_three_found_a_store_in_any_order(three: Members, order: tuple[int, ...]) -> None:
    for number in order:
        await three.start(number)
    for number in order:
        assert await three.said(number) == OPEN
    async with connect(*three.addresses) as store:
        await store.put("key", "value")
        await voting(store, *three.addresses)


async def test_what_changes_from_now_on_is_for_a_majority_to_say(three: Members) -> None:
    """A member alone may not know of what was written before now."""
    for number in (1, 2, 3):
        await three.start(number)
    for number in (1, 2, 3):
        assert await three.said(number) == OPEN
    async with connect(three.addresses[2]) as store:
        revision = await store.put("key", "value")
        three.pause(1)
        three.pause(2)
        async with store.watch("key", after=revision - 1) as events:
            assert (await anext(events)).value == b"value"
    async with connect(three.addresses[2], timeout=1) as store:
        with pytest.raises(Unavailable):
            async with store.watch("key"):
                pytest.fail("it has begun")


@pytest.mark.parametrize("killed", [1, 2, 3])
@pytest.mark.parametrize("moment", ["founding", "meta.properties"])
@pytest.mark.soak
async def test_one_is_killed_while_they_found_it(three: Members, killed: int, moment: str) -> None:
    """As soon as it has that file."""
    for number in (1, 2, 3):
        await three.start(number)
    await until((three.directory(killed) / moment).exists)
    await three.start(killed)
    for number in (1, 2, 3):
        assert await three.said(number) == OPEN
    async with connect(*three.addresses) as store:
        await store.put("key", "value")
        await voting(store, *three.addresses)


@pytest.mark.soak
async def test_a_wiped_directory_is_replaced(three: Members) -> None:
    for number in (1, 2, 3):
        await three.start(number)
    for number in (1, 2, 3):
        assert await three.said(number) == OPEN
    async with connect(*three.addresses[1:]) as store:
        await store.put("key", "value")
        await three.kill(1)
        shutil.rmtree(three.directory(1))
        await three.start(1)
        assert await three.said(1) == "MemberLost"
        await store.replace_member(three.addresses[0])
        await three.start(1)
        assert await three.said(1) == OPEN
        await voting(store, *three.addresses)
        await three.kill(2)
    async with connect(three.addresses[0]) as store:
        assert await store.get("key")


@pytest.mark.soak
async def test_one_member_grows_to_three_under_load(three: Members) -> None:
    await three.start(1, peers=[])
    assert await three.said(1) == OPEN
    written = 0

    async def write(store: Store, count: int) -> None:
        nonlocal written
        for _ in range(count):
            await store.put(f"{written}", "")
            written += 1

    async with connect(*three.addresses) as store, trio.open_nursery() as nursery:
        nursery.start_soon(write, store, 1_000_000)
        await three.start(3)
        assert await three.said(3) == "NotAMember"
        for number in (2, 3):
            await store.add_member(three.addresses[number - 1])
            await three.start(number)
            assert await three.said(number) == OPEN
            await voting(store, *three.addresses[:number])
        await three.kill(1)
        nursery.cancel_scope.cancel()
    async with connect(*three.addresses) as store:
        assert await store.count() in (written, written + 1)
        await write(store, 10)


@pytest.mark.parametrize("runs", [True, False])
@pytest.mark.soak
async def test_a_removed_member_stops(three: Members, runs: bool) -> None:
    for number in (1, 2, 3):
        await three.start(number)
    for number in (1, 2, 3):
        assert await three.said(number) == OPEN
    async with connect(*three.addresses[:2]) as store:
        await store.put("key", "value")
        if not runs:
            await three.kill(3)
        await store.remove_member(three.addresses[2])
        await voting(store, *three.addresses[:2])
        if not runs:
            await three.start(3)
            assert await three.said(3) == OPEN
        assert await three.said(3) == "Removed"
        await store.put("key", "value")
