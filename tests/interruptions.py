"""Interrupts a recovery at each of its disk calls, and again in its repetition."""

from __future__ import annotations

import os
from collections.abc import Callable
from copy import deepcopy
from random import Random
from typing import NamedTuple

from partitions.testing import Violation
from raftlog.testing.disk import PowerCut, VirtualDisk

ENDS = ("kill", "crash")


class Recovery(NamedTuple):
    disk: VirtualDisk
    run: Callable[[VirtualDisk], object]
    """What the operator does, the first time and after each interruption."""
    records: Callable[[VirtualDisk], set]
    """What the directory serves afterwards."""


def twin(disk, seed=0):
    """Unlike in `VirtualDisk.copy`, what was not synced stays at risk."""
    other = VirtualDisk(Random(str(seed)), disk.page_bytes)
    other.root = deepcopy(disk.root)
    return other


def interrupt_everywhere(recovery, again=None):
    """Raise Violation if a result lacks a record of the uninterrupted one. Each repetition is
    interrupted at all places, or on average at `again` drawn ones unless ALL_PAIRS=1 is in the
    environment. Returns the records."""
    if again and os.environ.get("ALL_PAIRS") == "1":
        again = None
    calls, wanted = _completed(recovery, recovery.disk, ())
    assert calls and wanted

    def check(disk, story):
        calls, found = _completed(recovery, disk, story)
        if lost := wanted - found:
            raise Violation("lost-write", f"{len(lost)} of {len(wanted)} records after {story}")
        return calls

    for first in _places(calls):
        once = _interrupted(recovery, recovery.disk, [first])
        places = _places(check(once, [first]))
        random = Random(str(first))
        for second in [x for x in places if again is None or random.random() * len(places) < again]:
            check(_interrupted(recovery, once, [first, second]), [first, second])
    return wanted


def _places(calls):
    return [(call, end) for call in range(1, calls + 1) for end in ENDS]


def _interrupted(recovery, disk, story):
    disk = twin(disk, story)
    disk.cut_at_call, end = story[-1]
    try:
        recovery.run(disk)
    except PowerCut:
        getattr(disk, end)()
        return disk
    raise AssertionError(f"the recovery has ended before {story}")


def _completed(recovery, disk, story):
    """The power fails at its end, unless it has found nothing left to do."""
    disk = twin(disk, story)
    try:
        recovery.run(disk)
        calls = disk.calls
        disk.crash() if calls else disk.kill()
        return calls, recovery.records(disk)
    except Exception as error:
        error.add_note(f"after the interruptions {story}")
        raise
