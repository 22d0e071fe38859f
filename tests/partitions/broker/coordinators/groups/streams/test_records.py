"""Records of streams groups, byte for byte as Apache Kafka 4.4 writes them."""

from collections.abc import Callable
from typing import Any

import pytest

from partitions.broker.coordinators.groups.assigned.members import AssignmentPosition, MemberState
from partitions.broker.coordinators.groups.assigned.records import GroupEpoch
from partitions.broker.coordinators.groups.streams import records
from partitions.broker.coordinators.groups.streams.records import Assessed
from partitions.broker.coordinators.groups.streams.requests import Instance
from partitions.broker.coordinators.groups.streams.tasks import SubtopologyRole, TaskRole
from partitions.broker.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.broker.coordinators.runtime.state import BadRecord
from tests.partitions.broker.coordinators.groups.streams.application import active, tasks

MEMBER = Instance(
    instance_id="i",
    client_id="c",
    client_host="/h",
    rebalance_timeout_ms=5000,
    process_id="p",
    topology_epoch=3,
    endpoint=("h", 65_000),
    tags=(("k", "v"),),
)
PLAIN_MEMBER = Instance(
    rack_id="r",
    client_id="c",
    client_host="/h",
    rebalance_timeout_ms=5000,
    process_id="p",
    topology_epoch=3,
)
ASSIGNED = active("0", 1, 2) | tasks(TaskRole.STANDBY, "1", 3)
MOVING = AssignmentPosition(7, 6, MemberState.UNREVOKED_PARTITIONS, ASSIGNED, active("0", 4))
SINCE = {
    (SubtopologyRole(TaskRole.ACTIVE, "0"), 1): 5,
    (SubtopologyRole(TaskRole.ACTIVE, "0"), 2): 6,
}
SINCE[SubtopologyRole(TaskRole.ACTIVE, "0"), 4] = 3
TOPOLOGY = Topology(
    2,
    (
        Subtopology(
            "1",
            source_topics=("t",),
            changelogs=(InternalTopic("counts"),),
            repartition_sinks=("u",),
            repartition_sources=(InternalTopic("words", 4, 3, (("k", "v"),)),),
            copartitioned=(Copartitioned((0,), (), (0,)),),
        ),
    ),
)
CASES: list[tuple[Callable[..., bytes], Callable[[bytes], Any], Any, str]] = [
    (
        lambda value: records.encode_group(*value),
        records.decode_group,
        (GroupEpoch(7, 9), Assessed(0, (("num.standby.replicas", "1"),))),
        "000000000007000000000000000902000400000000011902156e756d2e7374616e6462792e7265706c69636173"
        "023100",
    ),
    (
        lambda value: records.encode_group(*value),
        records.decode_group,
        (GroupEpoch(7, 9), Assessed()),
        "000000000007000000000000000900",
    ),
    (
        records.encode_instance,
        records.decode_instance,
        MEMBER,
        "00000269000263032f6800001388000000030270010268fde80002026b02760000",
    ),
    (
        records.encode_instance,
        records.decode_instance,
        PLAIN_MEMBER,
        "00000002720263032f6800001388000000030270ff0100",
    ),
    (
        records.encode_tasks,
        records.decode_tasks,
        ASSIGNED,
        "0000020230030000000100000002000202310200000003000100",
    ),
    (
        lambda value: records.encode_position(*value),
        records.decode_position,
        (MOVING, SINCE),
        "00000000000700000006020202300300000001000000020100090300000005000000060202310200000003000102"
        "023002000000040100050200000003010100",
    ),
    (
        records.encode_topology,
        records.decode_topology,
        TOPOLOGY,
        "000000000002020231020274010207636f756e747300000000000001000202750206776f7264730000000400030202"
        "6b027600000202000001020000000000",
    ),
]


@pytest.mark.parametrize("encode, decode, value, written", CASES)
def test_layouts(
    encode: Callable[..., bytes], decode: Callable[[bytes], Any], value: Any, written: str
) -> None:
    assert encode(value).hex() == written
    assert decode(bytes.fromhex(written)) == value
    with pytest.raises(BadRecord):
        decode(bytes.fromhex(written)[:-2])
