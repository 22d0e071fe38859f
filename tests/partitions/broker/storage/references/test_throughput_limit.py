"""When small batches are written once, judged by bytes and virtual time."""

from itertools import groupby
from random import Random

import pytest

from partitions.testing import SimCluster
from raftlog.engine.throughput_limit import DiskSample, ThroughputLimit
from raftlog.testing.reactor import steady_disk
from raftlog.testing.throttled_disk import DiskThrottle
from tests.kits.sim.clusters import batch_of

US = MB = 1_000_000
BATCH_BYTES = 16_000
SETTING = "wal.reference.min.bytes"


class Load:
    """One broker, with so many batches in flight to each partition."""

    def __init__(self, partitions=6, in_flight=3, setting=None, part_mib=16, **limits):
        cluster = self.cluster = SimCluster(1, 1, settings={SETTING: setting}, whole_trace=False)
        broker = self.broker = cluster.brokers[1]
        if setting is None:
            del broker.settings[SETTING]
        broker.settings["wal.part.bytes"] = str(part_mib << 20)
        cluster.start()
        cluster.run(cluster.client().create_topic("t", partitions, 1))
        cluster.reactor.run_until(cluster.reactor.now_us() + US)
        broker.slow(DiskThrottle(broker.disk, **limits))
        self.acknowledged = self.pause_us = 0
        for number in range(partitions * in_flight):
            cluster.spawn(self._write(number % partitions))

    async def _write(self, partition):
        client, batch = self.cluster.client(), batch_of(bytes(BATCH_BYTES))
        while True:
            await client.produce("t", partition, batch)
            self.acknowledged += BATCH_BYTES
            await self.cluster.sleep(self.pause_us)

    def run(self, seconds):
        """Return the bytes acknowledged per second, and the bytes written for each."""
        self.acknowledged, before = 0, self.broker.disk.written_bytes
        self.cluster.reactor.run_until(self.cluster.reactor.now_us() + seconds * US)
        written = self.broker.disk.written_bytes - before
        return self.acknowledged / seconds, written / self.acknowledged


@pytest.mark.parametrize(("partitions", "in_flight"), [(6, 3), (48, 1)])
def test_a_throttled_disk_carries_three_quarters_of_its_rate(partitions, in_flight):
    load = Load(partitions, in_flight, bytes_per_s=4 * MB)
    load.run(7)
    rate, amplification = load.run(12)
    assert rate >= 3 * MB
    assert amplification < 1.1


@pytest.mark.parametrize("setting", ["0", "131072"])
def test_the_operators_value_is_kept(setting):
    assert Load(setting=setting, bytes_per_s=MB).run(8)[1] > 2


@pytest.mark.parametrize("pause_us", [100_000, US], ids=["faster disk", "less load"])
def test_references_stop_when_the_disk_is_no_longer_the_limit(pause_us):
    load = Load(bytes_per_s=MB)
    load.run(5)
    assert load.run(2)[1] < 1.3
    load.pause_us = pause_us
    if pause_us < US:
        load.broker.slow(steady_disk)
    load.run(10 if pause_us == US else 3)
    assert load.run(2)[1] > 1.8


@pytest.mark.soak
def test_a_disk_without_spare_iops_returns_to_its_former_rate():
    rates = []
    for setting in None, "131072":
        load = Load(in_flight=2, setting=setting, part_mib=32, syncs_per_s=10)
        load.run(14)  # Until after the second trial. The WAL is not recycled in this test.
        assert bool(load.broker.broker.engine.wal.references.written_bytes) == (setting is None)
        rates.append(load.run(8)[0])
    assert rates[0] == pytest.approx(rates[1], rel=0.03)


@pytest.mark.soak
@pytest.mark.parametrize("partitions", [1, 3])
def test_a_steady_load_on_a_disk_with_slow_syncs_returns_to_copies(partitions):
    load = Load(partitions, in_flight=0, part_mib=64, syncs_per_s=20)
    cluster, batch = load.cluster, batch_of(bytes(BATCH_BYTES))
    references, in_use = load.broker.broker.engine.references, []
    clients = [cluster.client() for _ in range(50)]
    for count in range(30 * 50):
        cluster.spawn(clients[count % 50].produce("t", count % partitions, batch))
        cluster.reactor.run_until(cluster.reactor.now_us() + US // 50)
        in_use.append(bool(references.limit.files))
    assert any(in_use)
    assert not any(in_use[-10 * 50 :])


@pytest.mark.soak
def test_a_disk_that_only_recycling_saturates_gets_no_trial():
    load = Load(48, in_flight=1, part_mib=4, syncs_per_s=150)
    load.run(4)
    assert not load.broker.broker.engine.wal.references.written_bytes


def files_in_turn(*intervals):
    """Return `files` after each interval of a saturated disk: (seconds, MB/s, is it recycling)."""
    limit, total, found = ThroughputLimit(), DiskSample(0, 0, 0, 0, 0), []
    for seconds, rate, is_recycling in intervals:
        for _ in range(round(10 * seconds)):
            if limit.is_due(total.time_us, is_recycling):
                limit.add(total, is_recycling)
            step = US // 10, 1, US // 10, rate * MB // 10, rate * MB // 10
            total = DiskSample(*map(sum, zip(total, step, strict=True)))
        found.append(limit.files)
    return found


def test_the_baseline_joins_the_times_between_recyclings():
    cycles = [(0.5, 10, False), (0.5, 2, True)] * 4
    assert files_in_turn(*cycles, (0.1, 10, False))[-2:] == [0, 4]
    # With the recyclings, the baseline would be 6 MB/s, and 7 would be a gain.
    assert files_in_turn(*cycles, (9, 7, False))[-1] == 0


def test_a_trial_that_lowers_the_rate_gets_no_further_files():
    found = files_in_turn((2.1, 10, False), *[(1, 7, False)] * 8)
    assert (max(found), found[-1]) == (4, 0)


def phases(copying, referring, seconds, noise=0.0, idle_s=0):
    """Return the seconds spent with copies, with references, with copies, and so on.

    Each way is described by (MB/s, syncs per second, share of the time in syncs). The load pauses
    for `idle_s` of every 40 seconds.
    """
    limit, total, states, random = ThroughputLimit(), DiskSample(0, 0, 0, 0, 0), [], Random(1)
    for second in range(seconds):
        limit.add(total, False)
        states.append(bool(limit.files))
        rate, syncs, busy = referring if limit.files else copying
        if second % 40 >= 40 - idle_s:
            rate, syncs, busy = 0, 1, 0
        size = int(rate * MB * random.uniform(1 - noise, 1 + noise))
        step = US, syncs, int(busy * US), 0 if limit.files else size, size
        total = DiskSample(*map(sum, zip(total, step, strict=True)))
    return [len(list(same)) for _, same in groupby(states)]


@pytest.mark.parametrize(
    "copying",
    [(40, 50, 0.5), (35, 400, 1), (0.5, 50, 1)],
    ids=["the CPU is the limit", "syncs of 2 ms", "slow syncs of few bytes"],
)
def test_references_are_not_tried(copying):
    assert phases(copying, None, 100) == [100]


@pytest.mark.parametrize("busy", [0.2, 1], ids=["relieved", "still saturated"])
def test_references_that_pay_pause_only_to_renew_the_baseline(busy):
    assert phases((10, 50, 0.9), (15, 100, busy), 1204, noise=0.25) == [2, 600, 2, 600]


def test_references_stay_while_other_replicas_hold_the_rate_down():
    assert phases((10, 50, 0.9), (10, 100, 0.4), 600) == [2, 598]


def test_failed_trials_are_short_and_ever_rarer():
    found = phases((15, 90, 0.9), (3, 12, 1), 1634)
    assert found[::2] == [2, 5, 20, 80, 320, 600, 600]
    assert found[1::2] == [1] * 7


@pytest.mark.parametrize(
    "referring", [(10, 6, 1), (10, 14, 1), (10, 27, 1), (8, 50, 1), (8, 50, 0.5)]
)
def test_references_that_lower_the_rate_or_delay_syncs_are_given_up(referring):
    found = phases((10, 50, 0.9), referring, 1000)
    assert found[2:7:2] == [5, 20, 80]
    assert max(found[1::2]) <= 21


@pytest.mark.parametrize(
    ("referring", "idle_s", "starts"),
    [((15, 100, 1), 2, 1), ((15, 100, 1), 20, 10), ((3, 12, 1), 20, 4)],
    ids=["short pauses", "long pauses", "no spare IOPS"],
)
def test_a_load_that_comes_and_goes_causes_few_switches(referring, idle_s, starts):
    assert len(phases((10, 50, 0.9), referring, 400, idle_s=idle_s)[1::2]) == starts
