"""What comes from outside is an operation that can be carried out, or is refused."""

from random import Random
from typing import Any

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.store.errors import DuplicateKey, InvalidRequest, Refused, TooLarge
from metadata.store.operations import (
    KEY_BYTES_MAX,
    KINDS,
    NESTED_MAX,
    NOT_EQUAL,
    OPERATIONS_MAX,
    PARTS_MAX,
    REQUEST_BYTES_MAX,
    TTL_SECONDS_MAX,
    VALUE_BYTES_MAX,
    AddMember,
    Compare,
    Delete,
    FoundMembers,
    Grant,
    JoinMember,
    Operation,
    Put,
    Range,
    RemoveMember,
    Txn,
    checked,
    encode,
)
from metadata.store.state.machine import (
    StoreMachine,
    checked_write,
    encode_entry,
    encode_write,
    refuse_invalid,
)
from metadata.store.state.rows import VERSION
from raftlog.types import ZERO_POSITION
from tests.metadata.store.histories import Histories, dated

INT64 = st.integers(-(2**63), 2**63 - 1)
PLAIN = st.recursive(
    st.none() | st.booleans() | INT64 | st.integers(-1, 9) | st.text(max_size=3) | st.binary(),
    lambda inner: st.lists(inner, max_size=11) | st.dictionaries(st.text(max_size=3), inner),
    max_leaves=30,
)


def as_lists(value: Any) -> Any:
    return [as_lists(each) for each in value] if isinstance(value, list | tuple) else value


def refused(operation: Operation) -> Refused:
    """How it is refused."""
    with pytest.raises(Refused) as refusal:
        checked(as_lists(encode(operation)))
    return refusal.value


def damaged(seed: int, value: Any) -> Any:
    """A real operation, with this somewhere in it."""
    random = Random(seed)
    place = fields = as_lists(encode(dated(Histories(random).history(1)[0], 5)))
    while True:
        number = random.randrange(len(place))
        if not isinstance(place[number], list) or not place[number] or random.random() < 0.2:
            place[number] = value
            return fields
        place = place[number]


NUMBERS = st.just([1, 1, 1]) | st.lists(INT64 | PLAIN, max_size=4)


@given(PLAIN | st.builds(damaged, st.integers(0, 2**32), PLAIN), NUMBERS)
def test_whatever_comes_is_refused_or_can_be_carried_out(fields: Any, numbers: list[Any]) -> None:
    machine = StoreMachine()
    machine.sessions.open()
    write = cbor2.dumps([*numbers, fields])
    text = ""
    try:
        checked_write(write)
        machine.apply(encode_entry([write]), ZERO_POSITION)
    except Refused as error:
        text = str(error)
    assert len(text) < 500  # it travels


@given(st.integers(0, 2**32))
def test_operations_come_back_as_they_were(seed: int) -> None:
    for operation in Histories(Random(seed)).history(5):
        fields = as_lists(encode(dated(operation, 5)))
        try:
            assert as_lists(encode(checked(fields))) == fields
        except InvalidRequest:
            assert isinstance(operation, Put | Txn)


@pytest.mark.parametrize(
    ("operation", "limit"),
    [
        (Put(b"k" * (KEY_BYTES_MAX + 1), b""), KEY_BYTES_MAX),
        (Range(b"k", b"k" * (KEY_BYTES_MAX + 1)), KEY_BYTES_MAX),
        (Put(b"k", b"v" * (VALUE_BYTES_MAX + 1)), VALUE_BYTES_MAX),
        (Grant(1, TTL_SECONDS_MAX + 1), TTL_SECONDS_MAX),
        (Txn((), (Range(b"k"),) * (OPERATIONS_MAX + 1)), OPERATIONS_MAX),
    ],
)
def test_a_refusal_names_the_limit(operation: Operation, limit: int) -> None:
    error = refused(operation)
    assert str(limit) in str(error)
    assert error.number == (limit if isinstance(error, TooLarge) else 0)


def test_a_nested_transaction_has_the_operations_that_are_left() -> None:
    reads = (Range(b"k"),) * (OPERATIONS_MAX - 1)
    checked(as_lists(encode(Txn((), (Txn((), reads),)))))
    assert str(OPERATIONS_MAX) in str(refused(Txn((), (Txn((), (*reads, Range(b"k"))),))))


def test_a_transaction_has_so_many_parts_with_the_nested_ones() -> None:
    branch = (Txn((), (Range(b"k"),) * 64),) * 64
    checked(as_lists(encode(Txn((), branch))))
    assert str(PARTS_MAX) in str(refused(Txn((), branch, branch)))


def test_transactions_are_nested_only_so_deep() -> None:
    txn = Txn((), ())
    for _ in range(NESTED_MAX - 1):
        txn = Txn((), (txn,))
    checked(as_lists(encode(txn)))
    assert str(NESTED_MAX) in str(refused(Txn((), (txn,))))
    fields: list[Any] = []
    for _ in range(10_000):
        fields = [KINDS.index(Txn), [], [fields], []]
    with pytest.raises(InvalidRequest):
        checked(fields)


PUT, DELETE = Put(b"b", b""), Delete(b"b")


@pytest.mark.parametrize(
    "branch",
    [
        (PUT, PUT),
        (PUT, DELETE),
        (DELETE, PUT),
        (Delete(b"a", b"c"), PUT),
        (Delete(b"a", b""), PUT),
        (Txn((), (PUT,)), PUT),
        (Txn((), (), (PUT,)), DELETE),
        (Txn((), (PUT,)), Txn((), (PUT,))),
        (Txn((), (PUT,)), Txn((), (DELETE,))),
        (Txn((), (DELETE,)), Txn((), (PUT,))),
    ],
)
def test_a_transaction_changes_no_key_twice(branch: tuple[Operation, ...]) -> None:
    assert type(refused(Txn((), branch))) is DuplicateKey
    assert type(refused(Txn((), (), branch))) is DuplicateKey


@pytest.mark.parametrize(
    "branch",
    [
        (PUT, Delete(b"a", b"b"), Delete(b"c", b""), Delete(b"c", b"a")),
        (DELETE, DELETE),
        (Txn((), (PUT,), (PUT,)), Range(b"b")),
        (Txn((), (PUT,), (DELETE,)), Range(b"b")),
    ],
)
def test_branches_of_which_one_is_taken_may_change_the_same(branch: tuple[Operation, ...]) -> None:
    checked(as_lists(encode(Txn((), branch, branch))))


def test_a_put_brings_a_value_or_keeps_the_one_that_is_there() -> None:
    assert type(refused(Put(b"k", b"v", keep_value=True))) is InvalidRequest
    assert type(refused(Put(b"k", b"", lease=1, keep_lease=True))) is InvalidRequest
    checked(as_lists(encode(Put(b"k", b"v", keep_lease=True))))


DIRECTORY = b"d" * 16


@pytest.mark.parametrize(
    "operation",
    [
        AddMember("[::1]:1"),
        JoinMember("host:1", DIRECTORY),
        FoundMembers(((1, DIRECTORY, "host:1"),)),
        RemoveMember(1, False),
    ],
)
def test_members_have_an_address_and_a_directory(operation: Operation) -> None:
    fields = as_lists(encode(operation))
    assert checked(fields)
    no_address: list[object] = ["host", "host:0", "host:01", ":1", "h" * 400 + ":1"]
    for wrong in [*no_address, b"d", -1, None, []]:
        for place in range(1, len(fields)):
            with pytest.raises(InvalidRequest):
                checked([*fields[:place], wrong, *fields[place + 1 :]])


def test_a_write_is_one_list_of_three_numbers_and_an_operation() -> None:
    checked_write(encode_write(1, 2, 1, PUT))
    for write in (b"", b"\x80", cbor2.dumps([1, 2, 1]), encode_write(1, 2, 1, PUT) + b"\0", 5):
        with pytest.raises(InvalidRequest):
            checked_write(write)
    puts = tuple([Put(b"%d" % number, b"v" * VALUE_BYTES_MAX) for number in range(2)])
    with pytest.raises(TooLarge, match=str(REQUEST_BYTES_MAX)):
        checked_write(encode_write(1, 2, 1, Txn((), puts)))


@pytest.mark.parametrize("text", [" 10.0.0.4:7001", "node4..example.com:7001", "a b:1", "a:0"])
def test_what_no_member_could_be_reached_at_is_no_address(text: str) -> None:
    with pytest.raises(InvalidRequest):
        checked([*encode(AddMember("node4:7001"))[:1], text])


@pytest.mark.parametrize("number", [2**63, 2**64, -(2**63) - 1, 2**70])
def test_conditions_compare_with_numbers_of_64_bits(number: int) -> None:
    """A log that has a larger one is applied all the same."""
    txn = Txn((Compare(b"a", None, VERSION, NOT_EQUAL, number),), (Put(b"a", b"1"),), ())
    with pytest.raises(InvalidRequest, match="more than 64 bits"):
        refuse_invalid(txn)
    machine = StoreMachine()
    machine.apply(encode_entry([encode_write(0, 1, 0, txn)]), ZERO_POSITION)
    assert machine.keys.packed(b"a") is not None
