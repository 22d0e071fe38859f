"""Rules of reads, writes and transactions; `test_against_etcd` looks for those that are missing."""

import pytest

from metadata.store.errors import FutureRevision, KeyNotFound, LeaseNotFound, Refused
from metadata.store.operations import (
    EQUAL,
    GREATER,
    LESS,
    NOT_EQUAL,
    Compare,
    Delete,
    Operation,
    Put,
    Range,
    Txn,
)
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.rows import CREATED, KEY, LEASE, MODIFIED, VALUE, VERSION
from metadata.store.state.transactions import holds, perform

ALL = (b"\0", b"")


@pytest.fixture
def keys() -> Keyspace:
    """a=1 b=2 c=1 in revisions 2 to 4, and a=3 in revision 5."""
    made = Keyspace()
    for key, value in ((b"a", b"1"), (b"b", b"2"), (b"c", b"1"), (b"a", b"3")):
        perform(made, Put(key, value))
    return made


def names(keys: Keyspace, wanted: Range) -> list[bytes]:
    return [row[KEY] for row in perform(keys, wanted)[0]]


def test_a_limit_cuts_after_sorting_and_filtering_and_the_count_is_of_all(keys: Keyspace) -> None:
    assert perform(keys, Range(*ALL, limit=2))[1:] == [True, 3]
    assert names(keys, Range(*ALL, limit=1, sort_by=MODIFIED, descending=True)) == [b"a"]
    assert names(keys, Range(*ALL, limit=2, sort_by=VALUE)) == [b"c", b"b"]
    found = perform(keys, Range(*ALL, limit=1, modified=(3, 4)))
    assert ([row[KEY] for row in found[0]], *found[1:]) == ([b"b"], True, 3)
    assert names(keys, Range(*ALL, created=(0, 3))) == [b"a", b"b"]


def test_keys_alone_and_the_count_alone(keys: Keyspace) -> None:
    assert perform(keys, Range(b"a", keys_only=True)) == [[(b"a", b"", 2, 5, 2, 0)], False, 1]
    assert perform(keys, Range(*ALL, limit=1, count_only=True)) == [[], False, 3]
    assert perform(keys, Range(b"b", b"a")) == [[], False, 0]


def test_a_transaction_reads_what_it_wrote_and_makes_one_revision(keys: Keyspace) -> None:
    reads = (Range(b"d"), Range(b"b"), Range(b"b", revision=5))
    answer = perform(keys, Txn((), (*reads, Put(b"d", b"4"), Delete(b"b", previous=True), *reads)))
    before, after = answer[1][:3], answer[1][5:]
    old = (b"b", b"2", 3, 3, 1, 0)
    assert before == [[[], False, 0], [[old], False, 1], [[old], False, 1]]
    assert answer[1][3:5] == [None, [1, [old]]]
    assert after == [[[(b"d", b"4", 6, 6, 1, 0)], False, 1], [[], False, 0], [[old], False, 1]]
    assert keys.revision == 6
    perform(keys, Txn((), (Delete(b"none"), Range(b"a"))))
    assert keys.revision == 6


def test_nested_conditions_are_judged_before_anything_changes(keys: Keyspace) -> None:
    is_new = Compare(b"d", None, VERSION, EQUAL, 0)
    inner = Txn((is_new,), (Range(b"d"),))
    assert perform(keys, Txn((is_new,), (Put(b"d", b""), inner)))[1][1][0] is True
    assert perform(keys, Txn((is_new,), (), (inner,))) == [False, [[False, []]]]


@pytest.mark.parametrize(
    ("faulty", "kind"),
    [
        (Put(b"d", b"", lease=9), LeaseNotFound),
        (Put(b"d", b"", keep_value=True), KeyNotFound),
        (Put(b"d", b"", keep_lease=True), KeyNotFound),
        (Put(b"d", b"", lease=9, keep_value=True), LeaseNotFound),
        (Range(b"d", revision=6), FutureRevision),
    ],
)
def test_one_fault_refuses_the_whole_transaction(
    keys: Keyspace, faulty: Operation, kind: type[Refused]
) -> None:
    for operation in (faulty, Txn((), (Put(b"a", b"4"), Txn((), (faulty,))))):
        with pytest.raises(Refused) as refusal:
            perform(keys, operation)
        assert type(refusal.value) is kind
    assert (keys.revision, keys.get(b"a")) == (5, (b"a", b"3", 2, 5, 2, 0))
    perform(keys, Txn((), (Put(b"a", b"4"),), (faulty,)))


def test_a_put_keeps_the_value_or_the_lease_that_is_there(keys: Keyspace) -> None:
    for lease in (1, 2):
        keys.leases.grant(lease, 10)
    perform(keys, Put(b"a", b"4", lease=1))
    perform(keys, Put(b"a", b"", lease=2, keep_value=True))
    assert keys.get(b"a") == (b"a", b"4", 2, 7, 4, 2)
    perform(keys, Put(b"a", b"5", keep_lease=True))
    assert keys.get(b"a") == (b"a", b"5", 2, 8, 5, 2)
    assert (keys.leases.keys(1), keys.leases.keys(2)) == ([], [b"a"])


def test_a_condition_on_a_range_holds_if_it_does_for_every_key(keys: Keyspace) -> None:
    assert holds(keys, Compare(*ALL, VERSION, GREATER, 0))
    assert not holds(keys, Compare(*ALL, VERSION, EQUAL, 1))
    assert holds(keys, Compare(b"b", b"", VERSION, EQUAL, 1))
    assert holds(keys, Compare(*ALL, CREATED, LESS, 5))


def test_a_key_that_is_not_there_compares_as_zero_but_has_no_value(keys: Keyspace) -> None:
    for field in (CREATED, MODIFIED, VERSION, LEASE):
        assert holds(keys, Compare(b"x", None, field, EQUAL, 0))
        assert holds(keys, Compare(b"x", b"y", field, LESS, 1))
    for relation in (EQUAL, GREATER, LESS, NOT_EQUAL):
        assert not holds(keys, Compare(b"x", None, VALUE, relation, b""))
