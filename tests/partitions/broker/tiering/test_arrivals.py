"""Uploaded segments expire by their arrival, and a restore is a new one."""

import pytest

from metadata.cluster.settings.tiering import RESTORE_FROM, RESTORE_OFFSETS
from partitions.broker.storage.log.uploads import UploadPlanner
from partitions.broker.tiering.restore import TieredRestore
from partitions.protocol.records import Record, build_batch
from partitions.testing.network import US
from tests.kits.broker.tiering import ON, TOPIC, Rig
from tests.kits.clients.copies import mutate

SETTINGS = ON | {"retention.ms": "20000"}


def test_uploads_and_their_restored_copies_stay_for_the_retention():
    rig = Rig(log_retention_check_interval_ms="500")

    async def starts_at(second, topic):
        await rig.cluster.sleep(second * US - rig.cluster.reactor.now_us() + began_us)
        return {each.log_start_offset for each in rig.cluster.replicas(topic, 0).values()}

    async def story():
        nonlocal began_us
        await rig.create(SETTINGS)
        began_us = rig.cluster.reactor.now_us()
        batch = bytes(build_batch([Record(value=bytes(1000))], base_timestamp=1000))
        for _ in range(3):
            await rig.client.produce(TOPIC, 0, batch)
        assert await starts_at(10, TOPIC) == {0}
        assert rig.leader.local_start_offset == 3
        source = {RESTORE_FROM: rig.folder, RESTORE_OFFSETS: "0-2"}
        await rig.client.create_topic("again", 1, 1, SETTINGS | source)
        await rig.client.create_topic("old", 1, 1, SETTINGS | source | by_timestamp)
        assert (await starts_at(15, "old"), await starts_at(19, TOPIC)) == ({2}, {0})
        assert await starts_at(22, TOPIC) == {3}
        assert (await starts_at(29, "again"), await starts_at(34, "again")) == ({0}, {2})

    began_us, by_timestamp = 0, {"retention.basis": "timestamp"}
    rig.run(story())


def test_uploads_from_a_clock_that_was_fast_expire_by_uptime():
    rig = Rig(log_retention_check_interval_ms="500")

    async def story():
        await rig.create(SETTINGS)
        process = rig.cluster.leader(TOPIC, 0).process
        batch = bytes(build_batch([Record(value=bytes(1000))], base_timestamp=1000))
        for skew_ms in (365 * 86_400_000, 0, 0):
            process.wall_skew_ms = skew_ms
            await rig.client.produce(TOPIC, 0, batch)
        await rig.cluster.sleep(10 * US)
        assert (rig.leader.log_start_offset, rig.leader.local_start_offset) == (0, 3)
        await rig.cluster.sleep(15 * US)
        assert rig.leader.log_start_offset == 3

    rig.run(story())


def test_an_upload_keeps_an_arrival_that_is_later_than_the_time_of_its_file():
    rig = Rig(log_retention_check_interval_ms="500")

    async def story():
        await rig.create(SETTINGS)
        rig.cluster.leader(TOPIC, 0).disk.wall_ms = lambda: 0
        batch = bytes(build_batch([Record(value=bytes(1000))], base_timestamp=1000))
        for _ in range(3):
            await rig.client.produce(TOPIC, 0, batch)
        await rig.cluster.sleep(10 * US)
        assert rig.leader.log_start_offset == 0 < rig.leader.local_start_offset

    rig.run(story())


def test_uploads_from_a_clock_that_was_fast_expire_with_later_ones_despite_restarts():
    rig = Rig(log_retention_check_interval_ms="500")
    cluster = rig.cluster

    async def produce_three():
        batch = bytes(build_batch([Record(value=bytes(1000))], base_timestamp=1000))
        for _ in range(3):
            await rig.client.produce(TOPIC, 0, batch)

    def restart_after(seconds):
        cluster.run(idle(seconds))
        for broker in cluster.brokers.values():
            broker.crash()
        cluster.start()
        cluster.run(rig.client.list_offsets(TOPIC, 0))

    async def idle(seconds):
        await cluster.sleep(seconds * US)

    cluster.run(rig.create(SETTINGS))
    process = cluster.leader(TOPIC, 0).process
    process.wall_skew_ms = 365 * 86_400_000
    cluster.run(produce_three())
    process.wall_skew_ms = 0
    restart_after(5)
    cluster.run(produce_three())
    restart_after(12)
    assert (rig.leader.log_start_offset, rig.leader.local_start_offset) == (0, 6)
    cluster.run(idle(10))
    assert rig.leader.log_start_offset == 6


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong",
    [
        (UploadPlanner._upload_of, "latest_arrival(log.files_between(base, scan.end))", "-1"),
        (TieredRestore.copy_next, "self._wall_ms()", "-1"),
    ],
)
def test_mutant_is_caught(function, right, wrong, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        test_uploads_and_their_restored_copies_stay_for_the_retention()
