"""Interrupts a recovery at each of its disk calls, and again in its repetition."""

import os
import zlib
from collections import deque
from collections.abc import Callable
from random import Random
from typing import NamedTuple

from partitions.testing import Violation
from raftlog.testing.disk import PowerCut, VirtualDisk
from raftlog.testing.disk_nodes import Inode

ENDS = ("kill", "crash")
DISKS_MAX = 16
"""One run is copied at up to so many places, which bounds the memory."""


class Recovery(NamedTuple):
    disk: VirtualDisk
    run: Callable[[VirtualDisk], object]
    """What the operator does, the first time and after each interruption."""
    records: Callable[[VirtualDisk], set]
    """What the directory serves afterwards."""


def cloned(disk, seed=0):
    """Unlike in `VirtualDisk.copy`, what was not synced stays at risk."""
    other = VirtualDisk(Random(str(seed)), disk.page_bytes)
    other.root = files_of(disk)
    return other


def files_of(disk):
    """Return what `deepcopy(disk.root)` would, in a fifth of the time."""
    return _deep_copy(disk.root, {None: None})


def _deep_copy(node, copies):
    """Several names and changes may lead to one node, so `copies` has those that are made."""
    if node in copies:
        return copies[node]
    other = copies[node] = object.__new__(type(node))
    for field in node.__slots__:
        value = getattr(node, field)
        if value is None or isinstance(value, int):
            copied = value
        elif isinstance(node, Inode):
            copied = value.copy()
        elif isinstance(value, dict):
            copied = {name: _deep_copy(each, copies) for name, each in value.items()}
        elif isinstance(value, list):
            copied = [_deep_copy(each, copies) for each in value]
        else:
            copied = _deep_copy(value, copies)
        setattr(other, field, copied)
    return other


def state_of(node):
    """Equal for two trees that have the same content, and the same of it at risk."""
    if isinstance(node, Inode):
        # Not CRC-32C, which is blind to records that carry their own.
        pages = [frozenset(each.items()) for each in (node.at_risk, node.forgotten)]
        pages.append(frozenset(node.unwritten))
        sizes = len(node.content), node.durable_size, node.forgotten_size
        return hash((zlib.crc32(node.content), *pages, *sizes))
    versions = [node.entries, node.durable, *[change.names for change in node.changes]]
    below = {each for names in versions for each in names.values() if each is not None}
    states = {each: state_of(each) for each in below}
    return hash(tuple(frozenset((n, states.get(x)) for n, x in v.items()) for v in versions))


def interrupt_everywhere(recovery, again=None):
    """Raise Violation if a result lacks a record of the uninterrupted one. Each repetition is
    interrupted at all places, or on average at `again` drawn ones unless ALL_PAIRS=1 is in the
    environment. Returns the records."""
    if again and os.environ.get("ALL_PAIRS") == "1":
        again = None
    search = _Search(recovery)
    calls = search.complete(recovery.disk, ())
    assert calls and search.wanted
    first_states, second_states = set(), set()
    for story, once in search.interrupt(recovery.disk, (), _places(calls), first_states):
        places = _places(search.complete(once, story))
        random = Random(str(story))
        drawn = [x for x in places if again is None or random.random() * len(places) < again]
        second_states |= first_states
        for longer, twice in search.interrupt(once, story, drawn, second_states):
            search.complete(twice, longer)
    return search.wanted


def _places(calls):
    return [(call, end) for call in range(1, calls + 1) for end in ENDS]


class _Search:
    """Many interruptions leave the same disk, so each state is followed only once."""

    def __init__(self, recovery):
        self._recovery = recovery
        self._results = set()
        self.wanted = None

    def interrupt(self, disk, story, places, seen):
        """Yield the longer story and the disk for each place that leaves an unseen state."""
        places = deque(places)
        while places:
            yield from self._next_states(cloned(disk), story, places, seen)

    def _next_states(self, disk, story, places, seen):
        found = []

        def take():
            while places and places[0][0] == disk.calls:
                longer = (*story, places.popleft())
                left = cloned(disk, longer)
                getattr(left, longer[-1][1])()
                if (state := state_of(left.root)) not in seen:
                    seen.add(state)
                    found.append((longer, left))
            if not places or len(found) >= DISKS_MAX:
                disk.on_call = None
                raise PowerCut

        disk.on_call = take
        try:
            self._recovery.run(disk)
        except PowerCut:
            return found
        raise AssertionError(f"after {story}, the recovery has ended before {places[0]}")

    def complete(self, disk, story):
        """Run the recovery to its end, and return the number of its disk calls. Then the power
        fails, unless it has found nothing left to do."""
        disk = cloned(disk, story)
        try:
            self._recovery.run(disk)
            calls = disk.calls
            if (state := state_of(disk.root)) in self._results:
                return calls
            self._results.add(state)
            disk.crash() if calls else disk.kill()
            found = self._recovery.records(disk)
        except Exception as error:
            error.add_note(f"after the interruptions {story}")
            raise
        wanted = self.wanted = self.wanted or found
        if lost := wanted - found:
            raise Violation("lost-write", f"{len(lost)} of {len(wanted)} records after {story}")
        return calls
