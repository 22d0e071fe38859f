"""Who is woken by a change, also when a member that is behind is given a snapshot."""

from __future__ import annotations

from functools import partial
from random import Random

import pytest

from metadata.store.errors import Compacted
from metadata.store.operations import prefix_end
from metadata.store.state.machine import StoreMachine
from metadata.store.watchers import StoreWatchers, Watcher


def compacted(revision: int) -> StoreMachine:
    """One key that was written up to revision 10."""
    machine = StoreMachine()
    for _ in range(9):
        machine.keys.put(b"a", b"", 0)
        machine.keys.commit()
    machine.keys.compact(revision)
    return machine


@pytest.mark.parametrize("after", [1, 2, 5])
def test_what_a_snapshot_leaves_out_is_said_to_be_missing(after: int) -> None:
    leader, behind = compacted(8), StoreMachine()
    watchers = StoreWatchers(behind)
    woken: list[int] = []
    watcher = watchers.add(b"a", None, after, lambda: woken.append(after))
    behind.keys.restore(leader.keys.revision, 8, leader.keys.captured())
    watchers.applied()
    assert woken
    with pytest.raises(Compacted, match="8"):
        watcher.take()


def test_a_watch_from_where_the_snapshot_begins_misses_nothing() -> None:
    leader, behind = compacted(8), StoreMachine()
    watchers = StoreWatchers(behind)
    watcher = watchers.add(b"a", None, 7, lambda: None)
    behind.keys.restore(leader.keys.revision, 8, leader.keys.captured())
    watchers.applied()
    assert [each.revision for each in watcher.take()] == [8, 9, 10]
    assert watcher.seen == 10


@pytest.mark.parametrize("end", [None, b"b", b"x"], ids=["key", "prefix", "range"])
def test_a_watcher_that_is_removed_twice_leaves_nothing(end: bytes | None) -> None:
    watchers = StoreWatchers(StoreMachine())
    watcher = watchers.add(b"a", end, 1, lambda: None)
    watchers.remove(watcher)
    watchers.remove(watcher)
    assert not len(watchers)
    assert not (watchers._of_keys or watchers._of_prefixes or watchers._of_ranges)


def test_exactly_those_are_woken_whose_range_has_changed() -> None:
    """Compared with a search through all watchers, for random ranges."""
    random, machine = Random(1), StoreMachine()
    watchers = StoreWatchers(machine)
    woken: set[int] = set()
    open_: dict[int, Watcher] = {}
    names = [bytes(random.choices(b"ab\xff", k=random.randint(1, 4))) for _ in range(40)]
    for number in range(400):
        key = random.choice(names)
        end = random.choice([None, b"", prefix_end(key), prefix_end(key), random.choice(names)])
        after = machine.keys.revision
        open_[number] = watchers.add(key, end, after, partial(woken.add, number))
        if random.random() < 0.3:
            watchers.remove(open_.pop(random.choice(list(open_))))
        changed = random.choice(names)
        machine.keys.put(changed, b"", 0)
        machine.keys.commit()
        woken.clear()
        watchers.applied()
        assert woken == {each for each, watcher in open_.items() if watcher.covers(changed)}
        for each in woken:
            open_[each].take()
        assert len(watchers) == len(open_)
