"""What operators are told of partitions that cannot be compacted."""

from partitions.broker.ops.collector import TABLE
from partitions.broker.ops.compaction import rows
from partitions.broker.storage.compaction.job import CompactionFailure
from raftlog.metrics.exposition import pieces
from tests.kits.strict_metrics import Family, parse
from tests.partitions.broker.replicas.compactions import Rig


def told(rig: Rig, running) -> dict[str, Family]:
    text = b"".join(pieces(TABLE, rows(rig.compactions, running), openmetrics=False))
    return parse(text.decode())


def test_the_rows_of_a_partition_end_with_its_replica() -> None:
    rig = Rig(900, 0)
    rig.end(CompactionFailure("the disk is full", False))
    families = told(rig, ())
    assert not families["quorate_partition_uncleanable"].samples
    assert not families["quorate_partition_dirty_ratio"].samples
    assert families["quorate_partitions_uncleanable"].value() == 0


def test_a_partition_that_cannot_be_compacted_has_a_row_with_the_reason() -> None:
    rig = Rig(900, 0)
    rig.end(CompactionFailure("the disk is full", False))
    families = told(rig, rig.compactions.partitions)
    where = {"topic": "t", "partition": "0"}
    uncleanable = families["quorate_partition_uncleanable"]
    assert uncleanable.value(**where, reason="the disk is full") == 1
    assert families["quorate_partition_dirty_ratio"].value(**where) == 0.9
    assert families["kafka_log_logcleanermanager_uncleanable_partitions_count"].value() == 1
    assert families["kafka_log_logcleanermanager_uncleanable_bytes"].value() == 900
    assert families["kafka_log_logcleanermanager_max_dirty_percent"].value() == 90


def test_a_scrape_that_shows_a_request_as_done_shows_its_result() -> None:
    """A compaction may end between two families."""
    rig = Rig(900)
    families = {family.name: family for family in rows(rig.compactions, rig.replicas)}
    rig.compactions.partitions[0].completed_ms = 5000
    ((_, seconds),) = families["quorate_partition_compaction_request_timestamp_seconds"].make()
    assert seconds < 5, "the other families may have been written before it ended"
