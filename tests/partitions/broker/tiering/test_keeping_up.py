"""Work that must go on although other work fails, the disk is full, or the topic is quiet."""

import pytest

from partitions.broker.ops import tiering
from partitions.broker.ops.collector import TABLE
from partitions.broker.tiering.scheduler import AT_ONCE, Job, Queues, TieringLimits
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol.records import Record, build_batch
from partitions.testing.network import US
from partitions.testing.object_store import Fate, MemoryObjectStore
from partitions.testing.tiering import check_deleted, check_objects
from raftlog.metrics.exposition import pieces
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.tiering import GONE, ON, TOPIC, Rig
from tests.kits.strict_metrics import parse

ENABLE = {"remote.storage.enable": "true"}


def state(rig: Rig):
    return rig.cluster.brokers[1].broker.upkeep.tiering.tiers_of(rig.leader)


def metrics(rig: Rig):
    broker = rig.cluster.brokers[1].broker
    rows = tiering.rows(broker.upkeep.tiering, broker.manager.remote, [rig.leader.topic_id])
    return parse(b"".join(pieces(TABLE, rows, openmetrics=False)).decode())


def test_jobs_that_fail_hold_up_no_other_and_are_repeated_ever_more_slowly() -> None:
    reactor = VirtualReactor(1)
    queues = Queues(reactor.process("broker"), lambda: TieringLimits(30 * US, 4, 0, US, -1, 0), {})
    failures, sound = [], []

    async def fails() -> bool:
        failures.append(reactor.now_us())
        raise ObjectStoreUnavailable("no")

    async def works() -> bool:
        sound.append(reactor.now_us())
        return len(sound) < 20

    for number in range(50):
        Job(queues.uploads, str(number), fails).want()
    reactor.run_until(reactor.now_us() + 300 * US)
    assert 50 + 10 < len(failures) <= 50 + 10 * AT_ONCE + 1
    asked_us = reactor.now_us()
    Job(queues.uploads, "sound", works).want()
    reactor.run_until(asked_us + US // 10)
    assert len(sound) == 20


@pytest.mark.parametrize("hanging", ["copy", "delete"])
def test_restores_or_removals_that_hang_delay_no_upload(hanging: str) -> None:
    rig = Rig(remote_log_manager_copier_thread_pool_size="1")

    async def story() -> None:
        await rig.create(partitions=6)
        for partition in range(6):
            await rig.write(2, partition)
        await check_objects(rig.cluster, TOPIC, 6)
        rig.bucket.fate = lambda what, key, _: (
            Fate(60 * US, None, GONE) if what == hanging and "/proofs/" not in key else Fate()
        )
        offsets = ",".join(["0-1"] * 6)
        source = {"remote.log.restore.from": rig.folder, "remote.log.restore.offsets": offsets}
        await rig.client.create_topic("again", 6, 1, ON | source)
        await rig.write(10)
        await rig.cluster.sleep(US // 2)
        assert rig.bucket.requests[hanging] and rig.leader.local_start_offset == 11

    rig.run(story())


def test_the_rate_of_uploads_delays_no_removal() -> None:
    rig = Rig(remote_log_manager_copy_max_bytes_per_second="1")

    async def story() -> None:
        await rig.create()
        await rig.write(3)
        await rig.until(lambda: rig.leader.local_start_offset == 1)
        await rig.client.delete_records(TOPIC, 0, 1)
        await rig.cluster.sleep(US // 2)
        assert not rig.keys(".log")

    rig.run(story())


def test_a_nearly_full_disk_closes_and_uploads_its_open_segment() -> None:
    rig = Rig(log_dirs_free_bytes_min="100000000")

    async def story() -> None:
        await rig.create({**ENABLE, "local.retention.ms": "3600000"})
        await rig.write(3)
        disk = rig.cluster.brokers[1].disk
        disk.capacity_bytes = disk.root.used_bytes() + 20_000_000
        await rig.until(lambda: rig.leader.tiered_end_offset == 3)
        await rig.alter({"local.retention.ms": "100"})
        await rig.until(lambda: rig.leader.local_start_offset == 3)
        assert await rig.offsets() == [0, 1, 2]

    rig.run(story(), 10 * US)


def test_a_timestamp_in_the_future_keeps_nothing_local() -> None:
    rig = Rig()

    async def story() -> None:
        await rig.create({**ENABLE, "local.retention.ms": "500"})
        later_ms = rig.cluster.reactor.wall_ms() + 3_000_000
        batch = build_batch([Record(value=b"x")], base_timestamp=later_ms)
        await rig.client.produce(TOPIC, 0, bytes(batch))
        await rig.until(lambda: rig.leader.local_start_offset == 1)

    rig.run(story(), 10 * US)


def test_a_quiet_topic_shows_what_is_not_uploaded_until_its_age_is_reached() -> None:
    rig = Rig(remote_log_storage_upload_max_age_ms="3000")

    async def story() -> None:
        await rig.create(ENABLE)
        await rig.write(2)
        await rig.cluster.sleep(5 * US // 2)
        found, page = state(rig), metrics(rig)
        assert (found.lag_bytes, found.pending_seconds) == (0, 2) and found.pending_bytes > 2000
        assert page["quorate_remote_pending_seconds"].value() == 2
        assert page["quorate_remote_pending_bytes"].value() == found.pending_bytes
        await rig.cluster.sleep(US)
        found = state(rig)
        assert (found.remote_end, found.pending_bytes, found.pending_seconds) == (2, 0, 0)
        for kind in ("put", "get", "list", "delete"):
            count = metrics(rig)["quorate_remote_requests_total"].value(kind=kind)
            assert count == rig.bucket.requests[kind] > 0

    rig.run(story())


class Undeletable(dict):
    def __delitem__(self, key: str) -> None:
        pass


@pytest.mark.parametrize("has_effect", [True, False])
def test_the_removal_of_a_deleted_topic_comes_to_rest_beside_foreign_keys(has_effect) -> None:
    rig = Rig()
    rig.bucket.page_objects = 2

    async def story() -> None:
        await rig.create()
        await rig.write(3)
        await check_objects(rig.cluster, TOPIC, 1)
        foreign = [f"{rig.folder}/{name}" for name in ("0", "0/.a", "0/.b", "0/notes", "x/y")]
        rig.bucket.objects |= dict.fromkeys(foreign, b"")
        if not has_effect:
            rig.bucket.objects = Undeletable(rig.bucket.objects)
        await rig.client.delete_topic(TOPIC)
        await rig.cluster.sleep(4 * US)
        before = rig.bucket.requests.total()
        await rig.cluster.sleep(3 * US)
        renewals = 0 if has_effect else 30 * 5  # the topic is not forgotten, so tokens are needed
        assert rig.bucket.requests.total() - before < 50 + renewals
        if has_effect:
            assert rig.keys() == foreign
            rig.bucket.objects.clear()
            await check_deleted(rig.cluster)

    rig.run(story())


def flipped(data: bytes) -> bytes:
    return data[:-1] + bytes([data[-1] ^ 1])


@pytest.mark.parametrize("suffix", [".log", ".index"])
@pytest.mark.parametrize("change", [None, flipped])
def test_health_names_a_bad_object_that_nobody_has_read_until_it_is_back(suffix, change) -> None:
    rig = Rig(remote_log_storage_scrub_bytes_per_second="1000000" if change else "0")
    rig.bucket.page_objects = 3

    async def story() -> None:
        await rig.create()
        await rig.write(5)
        await rig.until(lambda: rig.leader.local_start_offset == 4)
        key = rig.keys(suffix)[2]
        good = rig.bucket.objects.pop(key)
        if change:
            rig.bucket.objects[key] = change(good)
        await rig.cluster.sleep(4 * US)
        (reason,) = await rig.reasons()
        assert "offsets 2 to 2 cannot be read" in reason and key in reason
        assert metrics(rig)["quorate_remote_bad_segments"].value() == 1
        rig.bucket.objects[key] = good
        await rig.until(lambda: not state(rig).problem)

    rig.run(story(), 20 * US)


def test_the_scrub_keeps_its_rate_and_has_damage_repaired_from_the_disk() -> None:
    rig = Rig(remote_log_storage_scrub_bytes_per_second=str(4 * 65536))

    async def story() -> None:
        await rig.create({**ON, "local.retention.bytes": "-2"})
        await rig.write(5)
        await check_objects(rig.cluster, TOPIC, 1)
        good = {key: rig.bucket.objects[key] for key in rig.keys(".log")}
        rig.bucket.objects |= {key: flipped(data) for key, data in good.items()}
        await rig.until(lambda: good.items() & rig.bucket.objects.items())
        began_us = rig.cluster.reactor.now_us()
        await rig.until(lambda: good.items() <= rig.bucket.objects.items())
        assert rig.cluster.reactor.now_us() - began_us > 5 * US // 4

    rig.run(story(), 20 * US)


def test_an_object_that_the_store_keeps_damaging_is_uploaded_ever_more_rarely(monkeypatch) -> None:
    rig, write, cut = Rig(), MemoryObjectStore._write, []

    def damaging(store, key, data):
        if key.endswith(".log") and cut[:1] in ([], [key]):
            cut.append(key)
            data = data[:-1]
        write(store, key, data)

    async def story() -> None:
        monkeypatch.setattr(MemoryObjectStore, "_write", damaging)
        await rig.create()
        await rig.write(5)
        await rig.cluster.sleep(10 * US)
        assert 2 < len(cut) < 10
        assert (rig.leader.local_start_offset, rig.leader.tiered_end_offset) == (0, 4)
        assert cut[0] in state(rig).problem
        monkeypatch.setattr(MemoryObjectStore, "_write", write)
        await rig.until(lambda: rig.leader.local_start_offset == 4)

    rig.run(story(), 40 * US)
