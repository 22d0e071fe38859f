"""What a voter's snapshot stands for."""

from metadata.cluster.image import decode_snapshot
from metadata.cluster.quorum.replica import MetadataReplica
from tests.metadata.cluster.quorum.voters import TEN, Step, Voter, entries

STEPS: list[Step] = [*TEN, None, None]
"""Two leaders came after the last record."""


def test_a_snapshot_covers_the_entries_without_records_behind_the_image() -> None:
    voter = Voter()
    voter.commit(entries(STEPS))
    assert (voter.app.image.position.index, voter.app.applied) == (10, 12)
    voter.compact()
    log = voter.app.log
    assert decode_snapshot(log.snapshot_bytes()).position == log.snapshot().position == (12, 1, 9)
    restored = MetadataReplica(lambda reason: None)
    restored.adopt(log)
    assert restored.applied == 12
    assert len(restored.image.topics) == 8
