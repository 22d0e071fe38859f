"""What a deletion means for the records of a table."""

import time

import pytest

from partitions.clients.tools.tables.fetching import DeletedRange
from partitions.clients.tools.tables.options import TableOptions
from partitions.clients.tools.tables.snapshot import TopicSnapshot
from partitions.clients.tools.target import Target
from tests.kits.clients.scripted import LEADER, ScriptedKafka


@pytest.mark.parametrize(
    ("start", "is_sampled", "deleted"), [(None, False, []), (0, False, [0]), (None, True, [0])]
)
def test_only_a_start_that_is_neither_named_nor_read_moves(monkeypatch, start, is_sampled, deleted):
    kafka = ScriptedKafka(10)
    kafka.now_s = time.monotonic
    monkeypatch.setattr("partitions.clients.tools.admin.connecting.network", lambda target: kafka)
    options = TableOptions(start_offset=start)
    snapshot = TopicSnapshot(Target((LEADER,), 10), "t", options, lambda count: None)
    if is_sampled:
        list(snapshot.sample(lambda: True))
    kafka.first = 8
    *gaps, records = snapshot.read()
    assert [each.offset for each in gaps if isinstance(each, DeletedRange)] == deleted
    assert records.offsets.tolist() == [8, 9]
