"""Reads from a store that is slow, fails, or has other objects than were uploaded."""

import pytest

from partitions.broker.storage.readers.waits import SWEEP_US
from partitions.broker.storage.remote import reader
from partitions.broker.storage.remote.index import CHUNK_BYTES
from partitions.broker.storage.remote.reader import RemoteLimits, RemoteWouldBlock
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol.records import end_of
from partitions.testing.object_store import Fate
from raftlog.errors import ReadFailed
from tests.partitions.broker.storage.remote.remote_logs import MIB, remote_log


@pytest.mark.soak
@pytest.mark.parametrize(("segments", "batches"), [(2, 160), (20, 16)])
def test_a_replay_reads_ahead_and_requests_nothing_twice(segments, batches):
    model = remote_log(segments, batches, 250_000)
    model.bucket.fate = lambda *_: Fate(50_000)
    began_us, data = model.reactor.now_us(), model.replay(MIB)
    assert data == model.written()
    assert len(data) / (model.reactor.now_us() - began_us) > 100  # MB/s of virtual time
    assert model.reader.counters.read_bytes == sum(map(len, model.bucket.objects.values()))


def test_one_look_reads_a_little_ahead_and_idle_pieces_are_freed():
    model = remote_log(1, 24, 250_000)
    model.read(2)
    model.sleep(1_000_000)
    assert 2 * CHUNK_BYTES < model.reader.counters.read_bytes < 4 * CHUNK_BYTES
    model.sleep(reader.IDLE_US)
    assert model.reader.size_bytes == 0


def test_many_readers_of_large_batches_all_end_with_a_small_cache():
    model = remote_log(6, 1, 3 * MIB)
    model.reader.limits = RemoteLimits(cache_bytes=2 * MIB, requests=4)
    found, sizes = [], []
    model.bucket.fate = lambda *_: sizes.append(model.reader.size_bytes) or Fate()
    for offset in range(6):
        model.begin(lambda offset=offset: end_of(model.log.read_batches(offset, 1, 6)), found)
    assert model.reactor.run_until(lambda: len(found) == 6)
    assert sorted(found) == [1, 2, 3, 4, 5, 6]
    assert max(sizes) < 2 * MIB + 4 * MIB


def flip(data, at):
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


@pytest.mark.parametrize(
    ("suffix", "change", "text"),
    [
        ("log", lambda data, other: None, "does not exist"),
        ("log", lambda data, other: data[:-1], "fewer than"),
        ("log", lambda data, other: flip(data, 7), "checksum of the bytes from 0"),
        ("log", lambda data, other: other, "checksum of the bytes from 0"),
        ("index", lambda data, other: None, "does not exist"),
        ("index", lambda data, other: b"", "not an index"),
        ("index", lambda data, other: flip(data, len(data) - 1), "checksum"),
        ("index", lambda data, other: other, "index of another segment"),
    ],
)
def test_a_bad_object_is_an_error_for_its_range_until_it_is_put_back(suffix, change, text):
    model = remote_log(3, 2, 10)
    first, key, _ = [each for each in model.bucket.objects if each.endswith(suffix)]
    objects = model.bucket.objects
    good = objects.pop(key)
    if (bad := change(good, objects[first])) is not None:
        objects[key] = bad
    assert end_of(model.read(0)) == 2
    failure = model.read(2)
    assert isinstance(failure, ReadFailed)
    assert key in str(failure)
    assert text in str(failure)
    assert end_of(model.read(4)) == 6
    assert model.reader.counters.damaged == 1
    assert [each.text for each in model.reader.damage.values()] == [str(failure)]
    objects[key] = good
    model.sleep(reader.RETRY_US + SWEEP_US)
    assert model.replay() == model.written() and not model.reader.damage


def test_a_store_that_fails_is_asked_ever_more_seldom():
    model = remote_log(1, 1, 10)
    model.bucket.fail(ObjectStoreUnavailable("the store throttles"))
    for _ in range(100):
        assert str(model.read(0)) == model.reader.last_error == "the store throttles"
    assert model.bucket.requests["get"] == 4  # after 0, 1, 3 and 7 of 10 s
    model.sleep(reader.ERROR_US)
    assert not model.reader.last_error


def test_a_wait_ends_in_time_and_its_request_serves_the_next_attempt():
    model = remote_log(1, 1, 10)
    model.bucket.fate = lambda *_: Fate(reader.TIMEOUT_US + 1_000_000)
    assert ["not read within" in str(model.read(0)) for _ in range(3)] == [True, True, False]
    assert model.reader.counters.read_bytes == sum(map(len, model.bucket.objects.values()))


def test_a_wait_that_is_cancelled_is_forgotten_but_its_piece_arrives():
    model = remote_log(1, 1, 10)
    for _ in range(2):
        with pytest.raises(RemoteWouldBlock) as blocked:
            model.log.read_batches(0, 1, 1)
        blocked.value.wait(pytest.fail)
        blocked.value.cancel()
        model.sleep(10_000)
    assert model.log.read_batches(0, 1, 1) == model.written()
