"""Keys, revisions and compaction, against a model that keeps a whole copy of every revision."""

import gc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.store.errors import Compacted, FutureRevision
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.rows import KEY, VALUE, VERSION
from tests.kits.own_process import in_own_process

KEYS = [b"a", b"ab", b"b", b"c"]
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("put"), st.sampled_from(KEYS), st.binary(max_size=2)),
        st.tuples(st.just("delete"), st.sampled_from(KEYS), st.just(b"")),
        st.tuples(st.just("compact"), st.integers(0, 5), st.just(b"")),
    ),
    max_size=40,
)


def contents(keys: Keyspace, revision: int = 0) -> dict[bytes, bytes]:
    return {row[KEY]: row[VALUE] for row in keys.rows(b"\0", b"", revision)}


@given(STEPS)
def test_every_revision_that_is_left_reads_as_it_was(steps: list[tuple[str, bytes, bytes]]) -> None:
    keys, copies = Keyspace(), {1: dict[bytes, bytes]()}
    for step, key, value in steps:
        present = dict(copies[keys.revision])
        if step == "put":
            keys.put(key, value, 0)
            present[key] = value
        elif step == "delete":
            keys.delete(key)
            present.pop(key, None)
        elif keys.compacted < keys.revision - int(key):
            keys.compact(keys.revision - int(key))
        copies[keys.commit()] = present
    for revision in range(max(keys.compacted, 1), keys.revision + 1):
        assert contents(keys, revision) == copies[revision]
        assert keys.count(b"\0", b"", revision) == len(copies[revision])
        assert contents(keys, revision).get(b"ab") == copies[revision].get(b"ab")
    assert keys.bytes_used == sum(len(row[KEY]) + len(row[VALUE]) + 256 for row in keys.captured())


def carry_out(keys: Keyspace, steps: list[tuple[str, bytes, bytes]]) -> None:
    for step, key, value in steps:
        if step == "put":
            keys.put(key, value, 0)
        elif step == "delete":
            keys.delete(key)
        elif keys.compacted < keys.revision - int(key):
            keys.compact(keys.revision - int(key))
        keys.commit()


@given(STEPS, STEPS)
def test_what_is_restored_is_what_was_captured_and_goes_on_alike(
    before: list[tuple[str, bytes, bytes]], after: list[tuple[str, bytes, bytes]]
) -> None:
    keys, again = Keyspace(), Keyspace()
    carry_out(keys, before)
    captured, at_once = keys.captured(), list(keys.captured())
    again.restore(keys.revision, keys.compacted, at_once)
    carry_out(keys, after)
    assert list(captured) == at_once
    carry_out(again, after)
    assert list(again.captured()) == list(keys.captured())
    for revision in range(max(keys.compacted, 1), keys.revision + 1):
        assert contents(again, revision) == contents(keys, revision)
        assert again.changes(revision) == keys.changes(revision)
    assert again.bytes_used == keys.bytes_used
    for each in (again, keys):  # nothing is left but keys that were written before
        each.put(b"last", b"", 0)
        each.compact(each.commit())
    assert list(again.captured()) == list(keys.captured())


def test_a_key_that_is_made_again_begins_anew() -> None:
    keys = Keyspace()
    for value in (b"1", b"2"):
        keys.put(b"a", value, 0)
        keys.commit()
    keys.delete(b"a")
    keys.commit()
    keys.put(b"a", b"3", 0)
    keys.commit()
    assert keys.get(b"a") == (b"a", b"3", 5, 5, 1, 0)
    assert [row and row[VERSION] for row in (keys.at(b"a", r) for r in (1, 2, 3, 4))] == [
        *(None, 1, 2, None)
    ]


def test_changes_in_the_compacted_revision_do_not_say_what_was_there_before() -> None:
    keys = Keyspace()
    for value in (b"1", b"2", b"3"):
        keys.put(b"a", value, 0)
        keys.commit()
    keys.delete(b"a")
    keys.commit()
    keys.compact(3)
    assert keys.changes(2) == ()
    assert keys.changes(3) == (((b"a", b"2", 2, 3, 2, 0), None),)
    assert keys.changes(4) == (((b"a", b"3", 2, 4, 3, 0), (b"a", b"2", 2, 3, 2, 0)),)
    keys.compact(5)
    assert keys.changes(5) == (((b"a", b"", 0, 5, 0, 0), None),)


def test_compaction_looks_once_at_each_key_however_often_it_changed() -> None:
    """Else 50,000 versions of one key stop every member for minutes."""
    keys = Keyspace()
    for _ in range(50_000):
        keys.put(b"a", b"", 0)
        keys.commit()
    keys.compact(25_000)
    assert len(list(keys.captured())) == 25_002


@in_own_process
def test_the_garbage_collector_has_nothing_to_look_at() -> None:
    """Its passes stop everything, and take as long as there are references in what it knows."""

    def references() -> int:
        return sum(len(each) for each in gc.get_objects() if type(each) in (list, tuple, dict))

    keys = Keyspace()
    gc.collect()
    before = references()
    for number in range(30_000):
        keys.put(b"%d" % (number % 20_000), b"value", 0)
        keys.commit()
    assert references() - before < 10_000


def test_what_is_captured_stays_though_it_is_compacted_meanwhile() -> None:
    keys = Keyspace()
    for number in range(1_000):
        keys.put(b"%d" % (number % 10), b"%d" % number, 0)
        keys.commit()
    at_once, captured = list(keys.captured()), keys.captured()
    begun = [next(captured) for _ in range(5)]
    keys.compact(900)
    keys.put(b"a", b"", 0)
    keys.compact(keys.commit())
    assert len(list(keys.captured())) == 11
    assert [*begun, *captured] == at_once


def test_revisions_that_are_gone_or_to_come_are_named() -> None:
    keys = Keyspace()
    for value in (b"1", b"2", b"3"):
        keys.put(b"a", value, 0)
        keys.commit()
    keys.compact(3)
    with pytest.raises(Compacted) as compacted:
        keys.check(2)
    assert compacted.value.revision == 3
    with pytest.raises(Compacted):
        keys.compact(3)
    with pytest.raises(FutureRevision) as future:
        keys.check(5)
    assert future.value.revision == 4
