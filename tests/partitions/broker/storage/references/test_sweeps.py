"""What recycling costs, and crashes while it frees several segments or passes a paused group."""

from random import Random

import pytest

from raftlog.engine import checkpoints, wal_recycling
from raftlog.engine.pacing import late_cuts
from raftlog.engine.pauses import PauseState
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.wal.spare_files import Spares
from tests.partitions.broker.storage.references.crashes import WAYS, recover
from tests.partitions.broker.storage.references.follower import LARGE, SMALL, Follower


@pytest.fixture(autouse=True)
def sweeps_wait(monkeypatch):
    monkeypatch.setattr(wal_recycling, "MANY_LOGS", 1)
    monkeypatch.setattr(wal_recycling, "WAIT_US_EACH", 30_000)


def test_one_sync_of_each_written_log_frees_many_segments(monkeypatch):
    follower = Follower(groups=10, segment_bytes=1 << 20).warm_up()
    follower.run(10**6)
    follower.engine.references.min_bytes, syncs = 0, []

    def run_all(jobs):
        before = follower.disk.syncs
        for job in jobs:
            job()
        syncs.append(follower.disk.syncs - before)

    follower.engine.checkpoints.run_all = run_all
    for number in [*range(1, 9)] * 10:
        follower.partitions[number].append(LARGE)
        follower.run(1000)
    assert follower.wal.statistics().parts > 4
    follower.run(10**6)
    assert (sum(syncs), follower.wal.statistics().parts) == (8, 1)


@pytest.mark.parametrize("wait_us", [3000, 5000, 15_000])
def test_references_that_outrun_the_sweeps_cause_no_zeros(monkeypatch, wait_us):
    monkeypatch.setattr(wal_recycling, "WAIT_US_EACH", wait_us)
    follower, zeros = Follower(segment_bytes=1 << 30, part_bytes=1 << 17).warm_up(), []
    fill = Spares._fill

    def counted(self, file, start):
        zeros.append(follower.wal.segment_bytes - start)
        fill(self, file, start)

    monkeypatch.setattr(Spares, "_fill", counted)
    for _ in range(3):
        for number in range(15):
            follower.partitions[1 + number % 2].append(50_000)
            follower.run(5000)
        follower.run(2 * wal_recycling.SPARES_US)
        assert follower.wal.statistics().file_bytes < 2.5 * follower.wal.segment_bytes
    assert follower.wal.statistics().rolls_without_spare > 3
    assert sum(zeros) <= follower.wal.segment_bytes, "only the first file had to be filled up"
    for way in WAYS:
        recover(follower, way, Random(1))


def crash_around_a_pause(patch, stride, ways=WAYS):
    follower, moments, reads = Follower(part_bytes=4000, segment_bytes=4000).warm_up(), [], []
    paused, other = follower.partitions.values()

    def hang(log, first):
        if not reads:
            raise WouldBlock(lambda callback, urgent: reads.append(callback))

    def cut(kind):
        moments.append(follower.copy())
        follower.disk.cut_at_call += stride

    patch.setattr(late_cuts, "prepare_truncate", hang)
    for sizes in (SMALL, SMALL), (LARGE, LARGE):
        paused.append(*sizes)
        follower.run(5000)
    paused.overwrite(1, SMALL, SMALL)
    follower.run(5000)
    paused.overwrite(1, SMALL, SMALL)
    for _ in range(10):
        other.append(2 * LARGE)
        follower.run(3000)
    follower.disk.cut, follower.disk.cut_at_call = cut, follower.disk.calls + 1
    follower.run(10**6)
    assert paused.group.pause.state is PauseState.READING
    assert follower.wal.statistics().parts == 1, "the paused group pins a segment"
    reads[0](None)
    follower.run(2 * wal_recycling.SPARES_US)
    assert paused.promised == paused.last.index
    random = Random(1)
    for moment in [*moments, follower]:
        for way in ways:
            recover(moment, way, random)


@pytest.mark.parametrize("stride", [7, pytest.param(1, marks=pytest.mark.guard)])
def test_a_paused_group_pins_nothing_and_no_crash_loses_its_entries(monkeypatch, stride):
    crash_around_a_pause(monkeypatch, stride)


def test_mutant_the_queued_entries_are_not_written_again(monkeypatch):
    right = late_cuts.queued_tail
    monkeypatch.setattr(checkpoints, "queued_tail", lambda group: (right(group)[0], []))
    with pytest.raises(AssertionError, match="promised"):
        crash_around_a_pause(monkeypatch, 7)


def test_mutant_a_sweep_carries_nothing_forward(monkeypatch):
    monkeypatch.setattr("raftlog.wal.segment_contents.SegmentContents.held", lambda *_: [])
    with pytest.raises(CorruptLog, match="not its creation"):
        crash_around_a_pause(monkeypatch, 7)


@pytest.mark.guard
def test_mutant_a_start_relies_on_the_release_of_a_killed_process(monkeypatch):
    monkeypatch.setattr("raftlog.wal.spare_files.Spares.confirm", lambda *_: None)
    with pytest.raises(CorruptLog, match="had been durable"):
        crash_around_a_pause(monkeypatch, 1, ("kill",) * 4)
