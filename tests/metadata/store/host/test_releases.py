"""A holder that releases its lock early has not lost it."""

import asyncio

import pytest
import trio

import metadata
from metadata import LeaseLost, aio, blocking

RELEASES = {
    "delete": lambda store, held: store.delete(held.key),
    "txn": lambda store, held: store.txn([], [metadata.put("a", ""), metadata.delete(held.key)]),
}
each_release = pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)


@each_release
@pytest.mark.parametrize("module", [metadata, aio])
def test_the_block_of_a_task_goes_on(member, module, release):
    async def main():
        async with module.connect(member) as store, store.elect("job", ttl=600) as held:
            await release(store, held)
            assert not held.is_held
            async with store.lock("job", wait=0):
                with pytest.raises(LeaseLost):
                    held.check()

    asyncio.run(main()) if module is aio else trio.run(main)


@each_release
def test_the_block_of_a_thread_goes_on(member, release):
    with blocking.connect(member) as store, store.lock("job", ttl=600) as held:
        release(store, held)
        assert not held.is_held
        with store.lock("job", wait=0), pytest.raises(LeaseLost):
            held.check()


@each_release
def test_the_same_write_by_another_task_is_a_loss(member, release):
    async def main():
        async with aio.connect(member) as store, store.lock("job", ttl=600) as held:
            await store.txn([], [], [metadata.delete(held.key)])
            await asyncio.create_task(release(store, held))
            await asyncio.sleep(60)

    with pytest.raises(LeaseLost):
        asyncio.run(main())
