"""Consumers of more remote partitions than the cache has space for."""

from contextlib import suppress

import pytest

from partitions.broker.storage.remote.reader import RemoteLimits, RemoteWouldBlock
from partitions.broker.storage.remote.reading import RemotePart
from partitions.broker.storage.remote.segments import NO_SEGMENTS
from partitions.broker.storage.remote.streams import TURN_BYTES, WAIT_US_MAX
from partitions.protocol.records import end_of
from partitions.testing.object_store import Fate
from tests.partitions.broker.storage.remote.remote_logs import MIB, remote_log

US = 1_000_000


class Wide:
    """Partitions that all have the same records, each in its own folder."""

    def __init__(self, count, batches, size, cache_bytes):
        model = self.model = remote_log(1, batches, size)
        model.reader.limits = RemoteLimits(cache_bytes=cache_bytes)
        model.bucket.fate = lambda *_: Fate(30_000)
        (segment,), objects = model.log.tier.segments, model.bucket.objects
        self.parts, self.end, self.offsets, self.size = [], segment.end, [0] * count, 0
        for number in range(count):
            own = segment._replace(prefix=f"c/t/{number}")
            objects[own.data_key] = objects[segment.data_key]
            objects[own.index_key] = objects[segment.index_key]
            tier = model.log.tier._replace(segments=NO_SEGMENTS.extended([own]))
            self.parts.append(RemotePart(model.log.files, tier, 0, segment.end))

    def fetch(self, numbers):
        """As a Fetch of 50 MiB, which waits until it has any records. Returns their partitions."""
        found, waits, bytes_left = [], {}, 50 * MIB

        def read(at, failure=None):
            nonlocal bytes_left
            assert failure is None
            waits.pop(at, None)
            try:
                if bytes_left > 0 and self.offsets[at] < self.end:
                    data, _ = self.parts[at].read_batches(self.offsets[at], MIB, self.end, True)
                    self.offsets[at], bytes_left = end_of(data), bytes_left - len(data)
                    self.size += len(data)
                    found.append(at)
            except RemoteWouldBlock as blocked:
                waits[at] = blocked
                blocked.wait(lambda failure: at in waits and read(at, failure))

        for at in numbers:
            read(at)
        self.model.reactor.run_until(lambda: bool(found) or not waits)
        with suppress(KeyError):
            while True:
                waits.popitem()[1].cancel()
        return found

    def replay(self, pause_us):
        order = [*range(len(self.parts))]
        while min(self.offsets) < self.end:
            served = self.fetch(order)
            order = [at for at in order if at not in served] + served
            self.model.sleep(pause_us)
        return self.model.reader.counters.read_bytes / self.size


@pytest.mark.parametrize(
    ("count", "batches", "size", "cache_mib", "pause_us"),
    [
        (40, 30, 100_000, 16, 10_000),
        (12, 40, 900_000, 16, 31 * US),
        pytest.param(500, 30, 100_000, 128, 50_000, marks=pytest.mark.guard),
        pytest.param(500, 40, 900_000, 128, 300_000, marks=pytest.mark.soak),
        pytest.param(500, 200, 100_000, 128, US, marks=pytest.mark.soak),
    ],
)
def test_a_wide_replay_requests_each_byte_about_once(count, batches, size, cache_mib, pause_us):
    assert Wide(count, batches, size, cache_mib * MIB).replay(pause_us) <= 1.2


def test_partitions_take_turns_and_another_consumer_does_not_wait_for_them():
    wide = Wide(5, 40, 900_000, 8 * MIB)
    while min(wide.offsets[:4]) == 0:
        wide.fetch(range(4))
    assert max(wide.offsets) * 900_000 < 2 * TURN_BYTES
    began_us = wide.model.reactor.now_us()
    assert wide.fetch([4]) == [4] and wide.model.reactor.now_us() - began_us < WAIT_US_MAX
