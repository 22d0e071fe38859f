"""Sequences about groups of all kinds."""

from tests.interop.comparison.families.groups import (
    classic_groups,
    committed_offsets,
    consumer_groups,
    share_groups,
    streams_groups,
)

FAMILIES = (
    committed_offsets.FAMILY,
    classic_groups.FAMILY,
    consumer_groups.FAMILY,
    share_groups.FAMILY,
    streams_groups.FAMILY,
    streams_groups.OTHER_KINDS,
)
