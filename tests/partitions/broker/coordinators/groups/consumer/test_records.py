"""Records of consumer groups, byte for byte as Apache Kafka 4.4 writes them."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from partitions.broker.coordinators.groups.assigned import records as shared
from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    AssignmentPosition,
    ClassicProtocols,
    MemberState,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.records import (
    KINDS_WITH_NAME,
    ConsumerKey,
    GroupEpoch,
    KeyKind,
    Matches,
)
from partitions.broker.coordinators.groups.consumer import records
from partitions.broker.coordinators.groups.records import decode, encode_key
from partitions.broker.coordinators.runtime.state import BadRecord, StateChange

TOPIC = bytes([0] * 7 + [1] + [0] * 7 + [2])
MEMBER = Subscription("i", None, "c", "/h", ("t", "u"), "x*", 5000, "range")
CLASSIC = replace(MEMBER, classic=ClassicProtocols(6000, (("p", b"\7"),)))
MOVING = AssignmentPosition(
    7, 6, MemberState.UNREVOKED_PARTITIONS, frozenset([(TOPIC, 0)]), frozenset([(TOPIC, 3)])
)
HEX_TOPIC = TOPIC.hex()
CASES: list[tuple[str, Any, str]] = [
    (
        "subscription",
        MEMBER,
        "00000269000263032f68030274027503782a000013880672616e676501000100",
    ),
    (
        "subscription",
        CLASSIC,
        "00000269000263032f68030274027503782a000013880672616e676501000c010000177002027002070000",
    ),
    ("group_epoch", GroupEpoch(7, 9), "0000000000070100080000000000000009"),
    ("target_epoch", 7, "00000000000700"),
    (
        "target",
        frozenset([(TOPIC, 0), (TOPIC, 3)]),
        f"000002{HEX_TOPIC}0300000000000000030000",
    ),
    (
        "matches",
        Matches(frozenset(["t"]), 8, 9),
        "00000202740000000000000008000000000000000900",
    ),
]


@pytest.mark.parametrize("name, value, written", CASES)
def test_values(name: str, value: Any, written: str) -> None:
    module = records if hasattr(records, f"encode_{name}") else shared
    encode: Callable[[Any], bytes] = getattr(module, f"encode_{name}")
    read: Callable[[bytes], Any] = getattr(module, f"decode_{name}")
    assert encode(value).hex() == written
    assert read(bytes.fromhex(written)) == value
    with pytest.raises(BadRecord):
        read(bytes.fromhex(written)[:4])


def test_positions() -> None:
    since = {(TOPIC, 0): 5, (TOPIC, 3): 4}
    written = (
        f"000000000007000000060102{HEX_TOPIC}02000000000100050200000005"
        f"02{HEX_TOPIC}0200000003010005020000000400"
    )
    assert records.encode_position(MOVING, since).hex() == written
    assert records.decode_position(bytes.fromhex(written)) == (MOVING, since)
    former = f"000000000007000000060102{HEX_TOPIC}02000000000002{HEX_TOPIC}02000000030000"
    assert records.decode_position(bytes.fromhex(former)) == (MOVING, {})


def test_a_state_of_a_newer_release() -> None:
    place = (TOPIC, 0)
    value = AssignmentPosition(7, 6, assigned=frozenset([place]))
    data = bytearray(records.encode_position(value, {place: 7}))
    data[10] = 99
    found, _ = records.decode_position(bytes(data))
    assert found.state is MemberState.UNRELEASED_PARTITIONS
    assert found.assigned != NOTHING


def test_keys() -> None:
    assert encode_key(ConsumerKey("g", KeyKind.GROUP)) == b"\0\3\0\1g"
    for kind in KINDS_WITH_NAME:
        key = ConsumerKey("g", kind, "name")
        assert encode_key(key) == bytes([0, kind]) + b"\0\1g\0\4name"
        assert decode(encode_key(key), b"value") == StateChange(key, b"value")
