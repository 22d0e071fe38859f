"""The time-outs of a store's calls, which share one timer."""

import pytest
import trio

from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore


def test_each_call_has_its_own_time_out() -> None:
    store, waited_s = VirtualStore(1, nodes=1), []
    calls = AwaitedCalls(store.members[1].reactor, 1_000_000)

    async def wait(after_s: float) -> None:
        await trio.sleep(after_s)
        began = trio.current_time()
        with trio.fail_after(5):
            assert not await calls.wait(AwaitedCall())
        waited_s.append(trio.current_time() - began)

    async def main(_: trio.Nursery) -> None:
        with trio.move_on_after(0.1):
            await calls.wait(AwaitedCall())
        async with trio.open_nursery() as nursery:
            for after_s in (0.2, 0.2, 0.7, 3):
                nursery.start_soon(wait, after_s)

    virtual_hosts.run(store, main)
    assert waited_s == pytest.approx([1] * 4, abs=0.01)
