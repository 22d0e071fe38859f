"""Who is woken by a change, also when a member that is behind is given a snapshot."""

from functools import partial
from random import Random

import pytest

from metadata.store import interval_tree
from metadata.store.errors import Compacted
from metadata.store.operations import prefix_end
from metadata.store.state import history_index
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.machine import StoreMachine
from metadata.store.watchers import StoreWatchers, Watcher


def covers(watcher: Watcher, key: bytes) -> bool:
    if watcher.end is None:
        return key == watcher.key
    return watcher.key <= key and (not watcher.end or key < watcher.end)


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
    assert not (watchers._of_spans or watchers._ranges.containing([b"a"]))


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
        assert woken == {each for each, watcher in open_.items() if covers(watcher, changed)}
        for each in woken:
            open_[each].take()
        assert len(watchers) == len(open_)


def count_calls(monkeypatch, owner, name):
    calls, function = [], getattr(owner, name)

    def counted(*arguments):
        calls.append(None)
        return function(*arguments)

    monkeypatch.setattr(owner, name, counted)
    return calls


def read_all(watcher, revision):
    found = []
    while watcher.seen < revision:
        found += [(each.revision, list(each.changes)) for each in watcher.take()]
    return found


@pytest.mark.parametrize("seed", range(5))
def test_a_resumed_watch_gets_what_each_revision_has_for_it(seed, monkeypatch):
    """Through compactions, restores, and revisions that are larger than a block."""
    monkeypatch.setattr(history_index, "BLOCK_VERSIONS", 8)
    monkeypatch.setattr(history_index, "BLOCKS_AT_ONCE_MAX", 3)
    random, machine = Random(seed), StoreMachine()
    watchers = StoreWatchers(machine)
    names = sorted({bytes(random.choices(b"\0ab\xff", k=random.randint(1, 4))) for _ in range(60)})
    for _ in range(300):
        keys = machine.keys
        if random.random() < 0.1:
            keys.delete(*sorted(random.sample(names, 2)))
        else:
            for name in random.sample(names, random.choice([1, 1, 1, 2, 30])):
                keys.put(name, random.randbytes(2), 0)
        keys.commit()
        if random.random() < 0.03 and keys.compacted < keys.revision:
            keys.compact(random.randint(keys.compacted + 1, keys.revision))
        if random.random() < 0.02:
            machine.restore(b"".join(machine.snapshot()))
        watchers.applied()
        keys, key = machine.keys, random.choice(names)
        end = random.choice([None, None, b"", prefix_end(key), random.choice(names)])
        first = random.randint(keys.compacted or 1, keys.revision)
        every = [(n, list(keys.changes_in(n, key, end))) for n in range(first, keys.revision + 1)]
        watcher = watchers.add(key, end, first - 1, lambda: None)
        assert read_all(watcher, keys.revision) == [each for each in every if each[1]]
        watchers.remove(watcher)


@pytest.mark.parametrize("end", [None, b"z"], ids=["key", "range"])
def test_resumed_watches_read_the_history_once_together(end, monkeypatch):
    machine = StoreMachine()
    for number in range(3000):
        machine.keys.put(b"busy/%d" % number, b"", 0)
        machine.keys.commit()
    watchers = StoreWatchers(machine)
    sorted_versions = count_calls(monkeypatch, history_index, "name_in")
    read_revisions = count_calls(monkeypatch, Keyspace, "changes_in")
    for number in range(100):
        assert not read_all(watchers.add(b"quiet/%d" % number, end, 1, lambda: None), 3001)
    assert len(sorted_versions) <= 3000
    assert len(read_revisions) < 200
    machine.keys.compact(3001)
    assert not machine.keys._history._blocks


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("shape", [(b"%05d", b"%05d~"), (b"0", b"0%05d"), (b"1%05d", b"")])
def test_a_write_looks_at_few_of_the_ranges_that_it_does_not_concern(shape, order, monkeypatch):
    machine, woken = StoreMachine(), []
    watchers = StoreWatchers(machine)
    for number in range(1000)[::order]:
        key, end = (each.replace(b"%05d", b"%05d" % number) for each in shape)
        watchers.add(key, end, 1, partial(woken.append, number))
    looks = count_calls(monkeypatch, interval_tree, "bisect_left")
    machine.keys.put(b"00500\xff" if b"~" in shape[1] else b"05", b"", 0)
    machine.keys.commit()
    watchers.applied()
    assert not woken
    assert len(looks) < 30


def test_the_mutant_whose_search_skips_a_block_is_caught(monkeypatch):
    def search(*arguments, search=history_index.HistoryIndex.search):
        found, stop = search(*arguments)
        return found, stop + history_index.BLOCK_VERSIONS

    monkeypatch.setattr(history_index.HistoryIndex, "search", search)
    with pytest.raises(AssertionError):
        test_a_resumed_watch_gets_what_each_revision_has_for_it(0, monkeypatch)
