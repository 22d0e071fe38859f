"""A periodic task on trio."""

import pytest
import trio

from raftlog.boundary import PAUSE_US, watching
from raftlog.errors import DiskFailed
from raftlog.host.faults import keep_running, plain_boundary


async def test_it_begins_again_after_a_pause_but_not_after_a_failed_write(autojump_clock):
    errors, began = [DiskFailed("lost"), KeyError()], []

    async def work():
        began.append(trio.current_time())
        raise errors.pop()

    with watching(expected="duty metrics") as seen, pytest.raises(DiskFailed):
        await keep_running(plain_boundary(), "metrics", work)
    assert len(seen) == 1
    assert began == [0, PAUSE_US / 1e6]
