"""An image of a cluster with voters and observers."""

from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import EMPTY_IMAGE, MetadataImage, apply_records
from metadata.cluster.records import ClusterCreated, Record, VotersSet
from tests.kits.metadata.samples import registered


def image(*voters: int, brokers: int = 4) -> MetadataImage:
    records: list[Record] = [ClusterCreated("c", LEVEL_MAX)]
    records += [registered(node, node) for node in range(1, brokers + 1)]
    records += [VotersSet(voters)] if voters else []
    return apply_records(EMPTY_IMAGE, records, EMPTY_IMAGE.position)[0]
