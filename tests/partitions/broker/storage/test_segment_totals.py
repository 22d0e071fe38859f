"""Look-ups and checks that skip segments find what a walk through all of them finds."""

from random import Random

import pytest

from partitions.broker.storage import reading
from partitions.broker.storage.compaction.adoption import DirtySegments
from raftlog.errors import WouldBlock
from raftlog.testing.disk import VirtualDisk
from tests.kits.broker.storage import Modelled, random_step


@pytest.mark.parametrize("seed", range(8))
def test_any_order_of_times_rolls_trims_and_truncations(seed):
    random = Random(seed)
    model = Modelled(VirtualDisk(random), has_catalog=True)
    for step in range(80):
        random_step(model, random)
        for _ in range(random.randrange(4)):
            model.append(model.make(timestamp=seed * 30 * step + random.randrange(5000)))
            model.log.roll()
        log, files = model.log, model.log.batch_files()
        low = log.log_start_offset
        for file in random.choices(log.segments, k=3):
            wanted, high = max(0, file.max_timestamp + random.randint(-1, 1)), file.end_offset
            first = reading.find_time(files, wanted, low, reading.TimeSearch())
            assert log.offset_for_timestamp(wanted) == first
            latest = reading.latest_time(files, low, high, reading.TimeSearch())
            assert log.max_timestamp(high) == latest
            loose = log.last().index, log.end, 10**6
            limits = [*map(random.choice, zip(loose, (file.last_index, high, wanted), strict=True))]
            walked = DirtySegments().compactable(log.compacted, log.segments, *limits)
            assert log.compactable(*limits) == walked
        model.check_totals()


def test_a_search_for_the_largest_timestamp_keeps_its_range_while_the_log_grows(monkeypatch):
    model, search = Modelled(VirtualDisk(Random(1)), has_catalog=True), reading.TimeSearch()
    for timestamp in (10, 20, 30):
        model.append(model.make(timestamp=timestamp))
        if timestamp < 30:
            model.log.roll()
    model.append(model.make(timestamp=5))

    def wait(*_):
        raise WouldBlock(None)

    with monkeypatch.context() as patch, pytest.raises(WouldBlock):
        patch.setattr(reading, "_scan_part", wait)
        model.log.max_timestamp(3, search)
    model.log.roll()
    model.append(model.make(timestamp=40))
    model.log.roll()
    assert model.log.max_timestamp(5, search) == (30, 2)
