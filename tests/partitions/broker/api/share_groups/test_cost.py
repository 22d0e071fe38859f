"""Paused records make the others no dearer."""

import cProfile

import pytest

from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType, ShareLimits
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.protocol.redelivery_backoff import RedeliveryBackoff
from tests.partitions.broker.api.share_groups.kit import Member, sharing

PAUSED, JOBS = 300, 20


@pytest.mark.parametrize("takes_updates", [True, False])
def test_calls_and_bytes_beside_paused_records(monkeypatch, takes_updates):
    def cost(first):
        sizes.clear()
        with cProfile.Profile() as profile:
            for offset in range(first, first + JOBS):
                assert member.fetch(records=1) == [(offset, offset)]
                member.acknowledge(offset, offset)
                member.receive()
        return sum(each.callcount for each in profile.getstats()), sum(sizes)

    def counting(value):
        sizes.append(len(encode(value) or b""))
        return encode(value)

    sizes, encode = [], state_records.encode_value
    monkeypatch.setattr(state_records, "encode_value", counting)
    monkeypatch.setattr(ShareStateCoordinators, "takes_updates", takes_updates)
    services, replica = sharing(JOBS, limits=ShareLimits(backoff=RedeliveryBackoff(10**10)))
    for count in (2 * PAUSED, *[1] * JOBS):  # Each read of the fake passes all earlier batches.
        replica.store(count)
    member = Member(services, "a", 1)
    usual = cost(0)
    kinds = (AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT)
    [(first, last)] = member.fetch(records=2 * PAUSED)
    member.fetch(*[(n, n, kinds[n % 2]) for n in range(first, last + 1)], records=0, wait=0)
    beside = cost(last + 1)
    assert [now <= 2 * before for now, before in zip(beside, usual, strict=True)] == [
        takes_updates
    ] * 2
