"""Tasks that run beside a block."""

import pytest
import trio

from metadata.store.errors import Closed
from metadata.store.host.background import background


async def test_a_block_that_is_cancelled_before_its_tasks_have_begun() -> None:
    async def begin(nursery: trio.Nursery) -> None:
        await trio.sleep_forever()

    with trio.CancelScope() as scope:
        scope.cancel()
        async with background(begin):
            raise AssertionError("it was cancelled")
    assert scope.cancelled_caught


@pytest.mark.parametrize("has_begun", [False, True])
def test_sys_exit_in_a_task_is_raised_from_the_block(has_begun):
    # A program's signal handler runs in whichever task the signal interrupts.
    told = []

    async def interrupted():
        raise SystemExit(3)

    async def begin(nursery):
        if not has_begun:
            await interrupted()

    async def main():
        async with background(begin, told.append) as nursery:
            nursery.start_soon(interrupted)
            await trio.sleep_forever()

    with pytest.raises(SystemExit) as caught:
        trio.run(main)
    assert caught.value.code == 3
    assert [type(each) for each in told] == ([Closed] if has_begun else [])
