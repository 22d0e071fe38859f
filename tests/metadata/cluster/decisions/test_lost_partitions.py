"""Recreating partitions whose only replica is lost."""

from dataclasses import replace

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions.lost_partitions import recreate_lost
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import PENDING_OPERATIONS
from tests.kits.metadata.samples import after, cluster, registered, uuid


def test_a_partition_without_terms_is_refused_with_a_reason_and_holds_up_no_other():
    def new_directory(image, epoch):
        again = replace(registered(0, epoch), directory=uuid(epoch))
        return after(image, [r.BrokerFenced(0, epoch - 1), again, r.BrokerUnfenced(0, epoch)])

    def add_partition(image, number):
        only = (image.brokers[0].replica,)
        return after(image, [r.PartitionAssigned(uuid(1), number, number + 1, only, 0)])

    image = after(cluster([None]), [r.FeatureLevelSet(PENDING_OPERATIONS)])
    image = add_partition(after(image, [r.TopicCreated(uuid(1), "t")]), 0)
    for epoch in range(1, 128):
        image = new_directory(image, epoch)
        image = after(image, recreate_lost(image, 0).records)
    image = new_directory(add_partition(image, 1), 128)
    records = recreate_lost(image, 0).records
    assert {each.partition for each in records} == {1}
    with pytest.raises(MetadataError, match=r"1 of the lost .* used up their leader epochs"):
        recreate_lost(after(image, records), 0)
