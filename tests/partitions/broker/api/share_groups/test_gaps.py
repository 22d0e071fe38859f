"""Offsets without records: members get none of them, and limits count only records."""

from typing import Any

import pytest

from partitions.broker.coordinators.groups.share import reading
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType, ShareLimits
from partitions.protocol.records import Codec, Record, build_batch
from tests.kits.broker.fakes import FakeReplica
from tests.partitions.broker.api.share_groups.kit import Member, offsets, sharing

ACCEPT = AcknowledgeType.ACCEPT
WIDE = 2**40


def compacted(replica: FakeReplica, first: int, kept: Any, last: int, **fields: Any) -> None:
    """What is left of a batch."""
    records = [Record(offset, key=b"k", value=b"v") for offset in kept]
    batch = build_batch(
        records, base_timestamp=1000, base_offset=first, last_offset_delta=last - first, **fields
    )
    replica.batches.append(bytes(batch))
    replica.end_offset = last + 1
    replica.commit()


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
def test_only_the_records_of_a_compacted_batch_are_acquired(codec: Codec) -> None:
    services, replica = sharing(0)
    compacted(replica, 0, [4999, 9000, 9001], 20_000, codec=codec)
    member = Member(services, "a", 1)
    assert member.fetch() == [(4999, 4999), (9000, 9001)]
    member.fetch((4999, 4999, ACCEPT), (9000, 9001, ACCEPT))
    assert offsets(services) == {("t", 0): (20_001, 0)}
    assert services.share_groups.traffic.groups["workers"].delivered == 3


def test_max_records_counts_records_and_a_batch_is_decoded_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    decoded, decode = [], reading._record_offsets
    monkeypatch.setattr(reading, "_record_offsets", lambda *a: decoded.append(a) or decode(*a))
    services, replica = sharing(0)
    compacted(replica, 0, range(0, 900, 100), 999)
    compacted(replica, 1000, [1500, 1700], 1999)
    member = Member(services, "a", 1)
    found = [[first for first, _ in member.fetch(records=4)] for _ in range(4)]
    assert found == [[0, 100, 200, 300], [400, 500, 600, 700], [800], [1500, 1700]]
    assert len(decoded) == 2


def test_a_gap_of_any_width_takes_no_space_in_the_window() -> None:
    services, replica = sharing(1, limits=ShareLimits(record_locks=3))
    compacted(replica, WIDE, range(WIDE, WIDE + 5), WIDE + 4)
    member = Member(services, "a", 1)
    assert member.fetch() == [(0, 0), (WIDE, WIDE + 1)]
    assert member.fetch(wait=0) == []
    assert member.fetch((WIDE, WIDE, ACCEPT)) == [(WIDE + 2, WIDE + 2)]
    replica.leader_epoch += 1
    assert Member(services, "b", 2).fetch() == [(0, 0), (WIDE + 1, WIDE + 2)]


@pytest.mark.parametrize("why", ["marker", "empty batch", "deleted"])
def test_there_is_no_lag_when_no_record_is_left(why: str) -> None:
    services, replica = sharing(1)
    member = Member(services, "a", 1)
    member.fetch()
    member.fetch((0, 0, ACCEPT))
    compacted(replica, 1, [] if why == "empty batch" else [1], 1, control=why == "marker")
    replica.log_start_offset = 2 if why == "deleted" else 0
    assert member.fetch(wait=0) == []
    assert offsets(services) == {("t", 0): (2, 0)}


def test_nothing_is_skipped_in_a_batch_that_cannot_be_decoded() -> None:
    services, replica = sharing(0)
    compacted(replica, 0, [7, 3], 9)
    assert Member(services, "a", 1).fetch() == [(0, 9)]
