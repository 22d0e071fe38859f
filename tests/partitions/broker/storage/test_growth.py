"""The work of a log for one batch, read, roll or check does not grow with what it has gathered."""

from functools import cache
from types import SimpleNamespace

import pytest

from partitions.broker.replicas.times import TimeKeeper
from partitions.broker.storage.log.uploads import UploadPlanner
from partitions.broker.storage.remote.segments import NO_SEGMENTS, PAGE_ROWS
from partitions.broker.storage.remote.tier import Tier
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import ControlType
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.storage import batch, marker
from tests.kits.broker.tiered import rows
from tests.kits.growth import assert_flat, lines_run
from tests.partitions.broker.storage.logs import fresh


def abort(model, producer):
    base = model.last.offset
    first = batch(base, 1, producer=(producer, 0, 0), transactional=True)
    model.append(model.make()._replace(payload=first))
    model.append(model.make()._replace(payload=marker(base + 1, 1, producer, ControlType.ABORT)))
    model.log.committed(model.last.index, model.last.offset)


def aged(size, *, aborts_in_all):
    """A log with a segment for each of its producers."""
    model = fresh(2, LogConfig())
    model.log.files.tables.has_catalogs = lambda: True
    for producer in range(size):
        if aborts_in_all or producer == size - 1:
            abort(model, producer)
        else:
            model.append(model.make(producer=(producer, 0, 0)))
        model.log.roll()
        if producer % 50 == 49:
            model.save()
    return model


shared = cache(aged)


def fetch_committed(model, offset):
    batches = model.log.read_batches(offset, 100, model.last.offset)
    model.log.aborted_transactions(offset, batches)


def roll_and_sync(model):
    abort(model, model.last.index)
    model.log.roll()
    model.log.sync_job()


OPERATIONS = {
    "append": lambda model: abort(model, model.last.index),
    "fetch from the start": lambda model: fetch_committed(model, 0),
    "fetch from the end": lambda model: fetch_committed(model, model.last.offset - 1),
    "size": lambda model: model.log.size_bytes,
    "roll and sync": roll_and_sync,
}


@pytest.mark.parametrize("aborts_in_all", [False, True])
@pytest.mark.parametrize("name", OPERATIONS)
def test_ten_times_the_producers_segments_and_aborts_cost_the_loop_no_more(name, aborts_in_all):
    def count(size):
        model = shared(size, aborts_in_all=aborts_in_all)
        return min(lines_run(lambda: OPERATIONS[name](model)) for _ in range(3))

    assert_flat(count, 100)


@cache
def one_batch_in_each(segments):
    """Each batch's timestamp is its offset."""
    model = fresh(2, LogConfig(retention_ms=10**6, retention_bytes=10**9))
    model.log.files.tables.has_catalogs = lambda: True
    for number in range(segments):
        model.append(model.make(timestamp=number))
        model.log.roll()
        if number % 50 == 49:
            model.save()
    return model


def check_timestamps(log):
    manager = SimpleNamespace(is_steady=bool, has_leader_clock=True, disk_nearly_full=False)
    keeper = TimeKeeper(VirtualReactor(1).process("broker"), manager)
    assert keeper._next_file(SimpleNamespace(log=log)) is None


def trim_a_segment(log):
    log.apply_trim(log.log_start_offset + 1)
    log.sync_job()


CHECKS = {
    "size": lambda log: log.size_bytes,
    "retention": lambda log: log.retention_target(5000, log.end),
    "local retention": lambda log: UploadPlanner(log).local_retention_target(0, 10**6, 10**9),
    "compaction": lambda log: log.compactable(log.last().index, log.end, 5000),
    "timestamps": check_timestamps,
    "look-up by time": lambda log: log.offset_for_timestamp(log.end - 3),
    "look-up of a future time": lambda log: log.offset_for_timestamp(5000),
    "largest timestamp": lambda log: log.max_timestamp(log.end - 1),
    "snapshot for a follower": lambda log: log._states_at(log.segments[0].base),
    "trim": trim_a_segment,
}
UPLOADS = {
    "upload lag": lambda log: UploadPlanner(log).upload_lag(),
    "pending uploads": lambda log: UploadPlanner(log).pending(5000),
}


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        *[("plain", name) for name in CHECKS],
        *[("delay", name) for name in ("size", "retention")],
        *[("tiered", name) for name in ("retention", *UPLOADS)],
    ],
)
def test_ten_times_the_segments_cost_a_check_or_a_look_up_no_more(kind, name, monkeypatch):
    def count(segments):
        log = one_batch_in_each(segments).log
        if kind == "delay":
            monkeypatch.setattr(log, "index_bytes", lambda: 100)
        if kind == "tiered":
            monkeypatch.setattr(log, "tier", Tier(NO_SEGMENTS.extended(rows(5)), log.end - 2))
        counts = []
        for _ in range(2):
            log._scan = None
            counts.append(lines_run(lambda: (CHECKS | UPLOADS)[name](log)))
        return counts[-1]

    assert_flat(count, 100, factor=1.5)  # Binary searches take a few more steps.


def test_new_producers_in_a_full_table_cost_no_more_if_it_is_ten_times_as_large():
    def count(size):
        model = fresh(2, LogConfig(producers_max=size))

        def write(producers):
            for producer in producers:
                model.append(model.make(producer=(producer, 0, 0)))

        write(range(size))
        return lines_run(lambda: write(range(size, size + 250))) / 250

    assert_flat(count, 100)


def test_ten_times_the_remote_segments_cost_an_upload_a_few_lines_for_each_page():
    def count(pages):
        segments = NO_SEGMENTS.extended(rows(pages * PAGE_ROWS + 100))
        more = rows(1, len(segments))
        return lines_run(lambda: segments.extended(more).at(segments.end // 2))

    assert_flat(count, 2)
