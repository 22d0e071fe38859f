"""What holds the retention of a delay topic back, and what counts for its size."""

from random import Random

import pytest

from partitions.broker.delays.index import limits
from tests.partitions.sim.delay_topics import Scene, after

pytestmark = pytest.mark.sim


@pytest.mark.parametrize("run_offsets", [4, 1000])
def test_a_cancelled_record_does_not_hold_retention_back(monkeypatch, run_offsets):
    monkeypatch.setattr(limits, "RUN_OFFSETS", run_offsets)
    monkeypatch.setattr(limits, "PAGE_RECORDS", 2)
    scene = Scene(delay_topic={"retention.ms": "1000"})
    scene.send(*[after(f"{days}d", b"") for days in Random(1).sample(range(1, 11), 10)])
    for offsets, start, waiting in [((0, 1, 2, 4), 3, 6), ((3, 9), 5, 4), ((5, 6, 7, 8), 10, 0)]:
        scene.cancel(*offsets)
        scene.wait(4)
        found = scene.state()
        assert scene.leading("r").log_start_offset == start
        assert found.waiting == len(found.records) == waiting


def test_control_entries_count_for_size_and_retention():
    scene = Scene(delay_topic={"retention.bytes": "6000", "segment.bytes": "2000"})
    for _ in range(60):
        scene.cancel(scene.send(after("1d", b"")))
    scene.wait(3)
    log = scene.leading("r").log
    assert 6000 <= log.size_bytes < 9000
    assert log.size_bytes == sum(each.size + each.side_size for each in log.segments)
