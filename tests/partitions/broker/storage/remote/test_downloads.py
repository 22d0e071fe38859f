"""Stalled downloads are repeated, and a store that is slow for all requests is spared."""

from itertools import count

import pytest

from partitions.broker.storage.readers.waits import SILENCE_US, SWEEP_US
from partitions.broker.storage.reading import TimeSearch
from partitions.broker.storage.remote.downloads import RECENT_US, STALLED_US
from partitions.broker.storage.remote.reader import RemoteLimits, RemoteWouldBlock
from partitions.object_stores.seam import REPEATED_READS_MAX, ObjectStoreUnavailable
from partitions.protocol.records import end_of
from partitions.testing.object_store import Fate
from raftlog.errors import ReadFailed
from tests.kits.broker.tiered import LARGE, Tiered

US = 1_000_000
HANGS = Fate(30 * US, None)


def remote_log(segments):
    model = Tiered(LARGE)
    for _ in range(segments):
        model.fill(1, size=10)
    model.move_all()
    return model


def give_fates(model, fates):
    """Give the next requests these fates, by their number from 0, and let the others be quick."""
    numbers = count()
    model.bucket.fate = lambda *_: fates.get(next(numbers), Fate())


def download_indexes(model, deadline_us):
    """Wait for the index of each segment, as a lookup in so many partitions does."""
    failures = []
    for segment in model.log.tier.segments.since(0):
        with pytest.raises(RemoteWouldBlock) as blocked:
            model.reader.index(segment, [])
        blocked.value.deadline_us = model.reactor.now_us() + deadline_us
        blocked.value.wait(failures.append)
    return failures


@pytest.mark.parametrize("requests", [1, 16])
@pytest.mark.parametrize("stalled", range(6))
def test_a_replay_outlasts_a_stall_of_any_download(stalled, requests):
    model = remote_log(3)
    model.reader.limits = RemoteLimits(requests=requests)
    give_fates(model, {stalled: HANGS})
    began_us = model.reactor.now_us()
    assert model.replay() == model.written()
    assert model.reactor.now_us() - began_us < STALLED_US + 2 * SWEEP_US
    model.sleep(HANGS.answer_us)
    assert model.reader.counters.requests == model.bucket.requests["get"] == 7
    assert not model.reader.counters.failures and not model.reader.last_error


def test_a_lookup_by_time_outlasts_a_stall():
    model, search = remote_log(1), TimeSearch()
    give_fates(model, {1: HANGS})
    assert model.run(lambda: model.log.offset_for_timestamp(0, search))[1] == 0


def test_a_repeat_that_stalls_too_is_repeated():
    model = remote_log(1)
    give_fates(model, {0: HANGS, 1: HANGS})
    failures = download_indexes(model, 20 * US)
    model.sleep(3 * STALLED_US + 3 * SWEEP_US)
    assert failures == [None]


def test_a_repeat_that_fails_leaves_the_first_request_its_chance():
    model = remote_log(1)
    give_fates(model, {0: Fate(4 * US), 1: Fate(error=ObjectStoreUnavailable("it throttles"))})
    assert end_of(model.read(0)) == 1


@pytest.mark.parametrize("answer_s", [0.2, 1.9, 3, 7])
def test_a_store_that_is_slow_for_all_gets_few_repeats_and_no_patient_read_fails(answer_s):
    model = remote_log(100)
    model.bucket.fate = lambda *_: Fate(int(answer_s * US))
    failures = download_indexes(model, 60 * US)
    model.sleep(60 * US)
    assert failures == [None] * 100
    repeats = model.bucket.requests["get"] - 100
    assert repeats == (REPEATED_READS_MAX if answer_s * US > STALLED_US else 0)


def test_a_store_that_hangs_gets_few_repeats_and_patient_reads_end():
    model = remote_log(40)
    model.bucket.fate = lambda *_: HANGS
    failures = download_indexes(model, 20 * US)
    model.sleep(SILENCE_US - SWEEP_US)
    assert not failures
    model.sleep(US)
    assert [type(each) for each in failures] == [ReadFailed] * 40
    assert model.bucket.requests["get"] == RemoteLimits().requests + REPEATED_READS_MAX


def trickling(answer_s, until_s):
    return Fate(answer_s * US, progress_us=range(US, until_s * US + 1, US))


def test_a_download_that_gets_bytes_is_not_repeated_and_a_patient_read_waits_for_it():
    model = remote_log(1)
    model.bucket.fate = lambda *_: trickling(15, until_s=15)
    failures = download_indexes(model, 20 * US)
    model.sleep(16 * US)
    assert failures == [None] and model.bucket.requests["get"] == 1


def test_a_download_that_stalls_halfway_is_repeated():
    model = remote_log(1)
    give_fates(model, {0: trickling(30, until_s=3)})
    failures = download_indexes(model, 20 * US)
    model.sleep(3 * US + STALLED_US + 2 * SWEEP_US)
    assert failures == [None]


def test_a_slow_spell_is_forgotten():
    model = remote_log(1)
    model.bucket.fate = lambda *_: Fate(8 * US)
    download_indexes(model, 0)
    model.sleep(8 * US + RECENT_US)
    give_fates(model, {0: HANGS})
    assert end_of(model.read(0)) == 1
