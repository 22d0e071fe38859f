"""Bytes that earlier releases have stored, and what all records of coordinators have in common.

Those of offsets, and of classic, consumer and streams groups, are in the tests of their folders.
"""

from functools import partial
from typing import Any

import pytest

from partitions.broker.coordinators.groups.assigned import records as assigned
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    OffsetKey,
    decode,
    encode_key,
    encode_value,
    is_as_written,
)
from partitions.broker.coordinators.groups.share import records as share
from partitions.broker.coordinators.groups.share import state_records as states
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.broker.coordinators.transactions import records as transactions
from partitions.protocol.wire import REQUEST_ELEMENTS_MAX

TOPIC = bytes(range(16))
TRANSACTION_KEY, STATE_KEY = transactions.TransactionKey("é"), states.ShareKey("g", TOPIC, 3)
PLACES = frozenset([("a", 1), ("a", 2), ("b", 3)])
BATCH = states.StateBatch(7, 8, states.RecordState(2), 9)
OPEN = transactions.Transaction(1, 2, 3, transactions.TransactionStatus(1), PLACES, 4, 5)
POSITION = share.AssignmentPosition(2, 1, assigned=frozenset([(TOPIC, 4), (TOPIC, 5)]))


def key_of(records: Any, data: bytes) -> Any:
    return records.decode(data, None).key


def value_of(records: Any, key: Any, data: bytes) -> Any:
    return records.decode(records.encode_key(key), data).value


CODECS = {
    "transaction key": (transactions.encode_key, partial(key_of, transactions)),
    "transaction": (transactions.encode_value, partial(value_of, transactions, TRANSACTION_KEY)),
    "state key": (states.encode_key, partial(key_of, states)),
    "state": (states.encode_value, partial(value_of, states, STATE_KEY)),
    "share group": (share.encode_group_epoch, share.decode_group_epoch),
    "share member": (share.encode_subscription, share.decode_subscription),
    "share position": (lambda value: share.encode_position(*value), share.decode_position),
}
CASES = [
    ("transaction key", TRANSACTION_KEY, "00000002c3a9"),
    (
        "transaction",
        OPEN,
        "0001000000000000000100020000000301030261030000000100000002000262020000000300000000000000"
        "0004000000000000000500",
    ),
    (
        "transaction",
        OPEN._replace(previous_producer_id=6, next_producer_id=7, version=2),
        "0001000000000000000100020000000301030261030000000100000002000262020000000300000000000000"
        "0004000000000000000503000800000000000000060108000000000000000702020002",
    ),
    ("state key", STATE_KEY, "0000000167000102030405060708090a0b0c0d0e0f00000003"),
    (
        "state",
        states.ShareSnapshot(states.DurableState(6, (BATCH,)), 10, 1, 2, 3, 4, 5),
        "0000000000030000000100000002000000000000000600000000000000040000000000000005020000000000"
        "0000070000000000000008020009000100040000000a",
    ),
    (
        "state",
        states.ShareSnapshot(states.DurableState(-1, ())),
        "00000000000000000000ffffffffffffffffffffffff00000000000000000000000000000000010100040000"
        "0000",
    ),
    ("share group", share.GroupEpoch(7, -9), "000000000007fffffffffffffff700"),
    (
        "share member",
        share.Subscription(None, "r", "c", "/h", ("t", "u")),
        "000002720263032f68030274027500",
    ),
    (
        "share position",
        (POSITION, {}),
        "000000000002000000010002000102030405060708090a0b0c0d0e0f0300000004000000050000",
    ),
]


@pytest.mark.parametrize("kind, value, stored", CASES)
def test_bytes_stay_and_may_grow(kind: str, value: Any, stored: str) -> None:
    write, read = CODECS[kind]
    data = bytes.fromhex(stored)
    assert write(value) == data
    assert read(data) == read(data + b"of a later release") == value


@pytest.mark.parametrize("kind, value, stored", CASES)
def test_a_record_that_is_cut_off_is_refused(kind: str, value: Any, stored: str) -> None:
    data = bytes.fromhex(stored)
    for size in range(len(data) - 1):  # the last byte may be that of unknown tags
        with pytest.raises(BadRecord, match="cannot be read"):
            CODECS[kind][1](data[:size])


@pytest.mark.parametrize("kind", [kind for kind in CODECS if "key" not in kind])
@pytest.mark.parametrize("version", [b"\0\x09", b"\xff\xff"])
def test_an_unknown_version_is_of_a_newer_release(kind: str, version: bytes) -> None:
    with pytest.raises(BadRecord, match="newer release"):
        CODECS[kind][1](version + bytes(60))


@pytest.mark.parametrize("size", [0, 126, 127, 128])
def test_offsets_that_are_packed_directly_are_those_of_the_schema(size: int) -> None:
    key, value = OffsetKey("g" * 200, "é", 3), CommittedOffset(1, 2, "m" * size, 4, -1, TOPIC)
    stored = encode_value(value)
    assert decode(encode_key(key), stored) == (key, value)
    assert decode(encode_key(key), stored + bytes(200)) == (key, value), "by the schema"


def test_keys_as_others_write_them_are_told_apart() -> None:
    key = encode_key(OffsetKey("", "t" * 200, 3))
    null = key[:2] + b"\xff\xff" + key[4:]
    assert decode(null, None) == decode(key, None)
    assert is_as_written(key)
    assert not any(map(is_as_written, [null, key + b"\0", *(key[:n] for n in range(len(key)))]))


def test_a_record_may_have_more_elements_than_a_request() -> None:
    count = REQUEST_ELEMENTS_MAX + 1
    matches = assigned.Matches(frozenset(map(str, range(count))))
    assert assigned.decode_matches(assigned.encode_matches(matches)) == matches
