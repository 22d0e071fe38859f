"""Uploads, local retention and removal on simulated brokers."""

from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from dataclasses import replace
from itertools import pairwise
from random import Random
from typing import Any

import pytest
from structlog.testing import capture_logs

from jepsen.mutants import MUTANTS
from partitions.broker.ops import tiering
from partitions.broker.ops.collector import TABLE
from partitions.broker.storage.remote.manifest import RemoteManifest
from partitions.broker.tiering import ownership
from partitions.broker.tiering.scheduler import AT_ONCE
from partitions.clients.kafka.tiering import states
from partitions.object_stores.seam import ObjectStoreDenied
from partitions.protocol.records import Record, build_batch
from partitions.testing.consumer import visible
from partitions.testing.copies import Violation
from partitions.testing.network import US, address_of
from partitions.testing.object_store import Fate
from partitions.testing.tiering import BucketWatch, check_deleted, check_objects, stored_manifest
from raftlog.metrics.exposition import pieces
from tests.kits.broker.tiering import AFTER_A_START_US, GONE, OFF, ON, TOPIC, Rig
from tests.kits.strict_metrics import parse


def test_segments_leave_all_disks_and_then_the_store_and_reports_show_it() -> None:
    rig = Rig(3, log_retention_check_interval_ms="200")

    async def story() -> None:
        await rig.create()
        await rig.write(6)
        replicas = rig.cluster.replicas(TOPIC, 0)
        await rig.until(lambda: all(each.local_start_offset == 5 for each in replicas.values()))
        await check_objects(rig.cluster, TOPIC, 1)
        assert await rig.offsets() == [*range(6)]
        found = await stored_manifest(rig.cluster, f"{rig.folder}/0")
        assert isinstance(found, RemoteManifest)
        own = ON | {"retention.ms": "604800000", "retention.bytes": "-1"}
        assert (found.topic, found.partitions, found.settings, found.end) == (TOPIC, 1, own, 5)

        broker = rig.cluster.leader(TOPIC, 0)
        assert broker is not None
        (state,) = (await states(rig.client, address_of(broker.node), [TOPIC])).values()
        assert (state["local_start"], state["remote_segments"], state["lag_bytes"]) == (5, 5, 0)
        sources = broker.broker.upkeep.tiering, broker.broker.manager.remote, [rig.leader.topic_id]
        page = parse(b"".join(pieces(TABLE, tiering.rows(*sources), openmetrics=False)).decode())
        for name in ("copybytes_total", "logsizebytes"):
            value = page[f"kafka_server_brokertopicmetrics_remote{name}"].value()
            assert value == state["remote_bytes"] > 5000

        await rig.client.delete_records(TOPIC, 0, 2)
        await rig.until(lambda: len(rig.keys(".log")) == 3)
        await rig.alter({"retention.bytes": "2500"})
        await rig.until(lambda: len(rig.keys(".log")) == 2)
        await check_objects(rig.cluster, TOPIC, 1)

    rig.run(story())


def test_the_newest_segment_of_an_idle_log_is_uploaded_when_it_is_old() -> None:
    rig = Rig()

    async def story() -> None:
        await rig.create({"remote.storage.enable": "true", "local.retention.ms": "500"})
        await rig.write(2)
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        assert await rig.offsets() == [0, 1]

    rig.run(story())


def test_without_the_store_data_stays_health_says_why_and_requests_and_lines_are_few() -> None:
    rig = Rig(remote_log_manager_copier_thread_pool_size="1")

    async def story() -> None:
        await rig.create(partitions=8)
        await check_objects(rig.cluster, TOPIC, 8)
        rig.bucket.fail(GONE)
        for partition in range(8):
            await rig.write(3, partition)
        before = rig.bucket.requests.total()
        await rig.cluster.sleep(2 * US)
        retries = 20 * (1 + AT_ONCE)  # in each interval, one for each place of uploads and removals
        assert rig.bucket.requests.total() - before <= 2 * 8 + retries
        assert rig.leader.local_start_offset == 0 and await rig.offsets() == [0, 1, 2]
        assert await rig.reasons() == [
            f"broker 1: tiered storage fails for t-0 and 7 more, and local data is kept: {GONE}"
        ]
        rig.bucket.fail(None)
        await check_objects(rig.cluster, TOPIC, 8)
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        await rig.cluster.sleep(US // 5)
        assert await rig.reasons() == []

    with capture_logs() as lines:
        rig.cluster.run(story())
    events = [line["event"] for line in lines if line["event"].startswith("tiered")]
    assert [event.split()[2] for event in events] == ["fails;", "works"]


def test_partitions_take_turns_within_the_rate_also_if_removals_are_denied() -> None:
    rig = Rig(remote_log_manager_copy_max_bytes_per_second="4000")
    uploads: list[tuple[int, str]] = []

    def fate(operation: str, key: str, random: Random) -> Fate:
        if operation == "put" and key.endswith(".log"):
            uploads.append((rig.cluster.reactor.now_us(), key.split("/")[2]))
        return Fate(1000, None, ObjectStoreDenied("no right")) if operation == "delete" else Fate()

    async def story() -> None:
        await rig.create(
            {**ON, "remote.log.copy.disable": "true", "local.retention.bytes": "-2"}, 2
        )
        rig.bucket.fate = fate
        await rig.write(4, 0)
        await rig.write(4, 1)
        await rig.cluster.sleep(US // 2)
        assert not uploads
        await rig.alter({"remote.log.copy.disable": "false"})
        await rig.until(lambda: len(uploads) == 6)

    rig.run(story())
    assert [partition for _, partition in uploads] == ["0", "1"] * 3
    assert all(b - a >= US // 4 for (a, _), (b, _) in pairwise(uploads))


def test_turning_off_removes_all_and_a_late_removal_spares_new_uploads() -> None:
    rig = Rig()

    def late(operation: str, key: str, random: Random) -> Fate:
        return Fate(1000, US, GONE) if operation == "delete" and not key.count("manif") else Fate()

    async def story() -> None:
        await rig.create({**ON, "local.retention.bytes": "3000"})
        await rig.write(6)
        await rig.until(lambda: rig.leader.local_start_offset == 3 and len(rig.keys(".log")) == 5)
        rig.bucket.fate = late
        await rig.alter(OFF)
        await rig.until(rig.cluster.brokers[1].broker.upkeep.tiering.problem)
        assert await rig.offsets() == [3, 4, 5]
        rig.bucket.fail(None)
        await rig.alter(ON)
        await rig.cluster.sleep(3 * US // 2)
        await check_objects(rig.cluster, TOPIC, 1)
        assert rig.leader.local_start_offset == 5 and await rig.offsets() == [3, 4, 5]
        await rig.alter(OFF)
        await rig.until(lambda: not rig.keys())

    rig.run(story())


def test_a_leader_without_a_controller_does_not_believe_that_tiering_is_off() -> None:
    rig = Rig(3)

    async def story() -> None:
        await rig.client.create_topic(TOPIC, 1, 1, ON)
        await rig.write(3)
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        (node,) = rig.cluster.replicas(TOPIC, 0)
        rig.cluster.cut_off(node)
        rig.leader.config = replace(rig.leader.config, remote_storage_enable=False)  # an old image
        await rig.cluster.sleep(2 * US)
        assert len(rig.leader.log.tier.segments) == 2

    rig.run(story())


def test_a_deleted_topics_objects_go_after_an_outage_of_the_store_and_of_the_controller() -> None:
    rig = Rig(3)

    async def story() -> None:
        await rig.create()
        await rig.write(3)
        await check_objects(rig.cluster, TOPIC, 1)
        kept = rig.keys()
        rig.bucket.fail(GONE)
        await rig.client.delete_topic(TOPIC)
        await rig.cluster.sleep(US // 2)
        controller = rig.cluster.controller()
        assert (
            controller is not None
            and "the deleted topic t" in controller.broker.upkeep.tiering.problem()
        )
        controller.crash()
        assert rig.keys() == kept
        rig.bucket.fail(None)
        await rig.until(lambda: not rig.keys())
        rig.bucket.objects[kept[0]] = b"late"
        controller.start()
        await rig.cluster.sleep(2 * US)  # the proof of the store needs all brokers
        await rig.create()
        await rig.write(2)
        await check_deleted(rig.cluster)
        await check_objects(rig.cluster, TOPIC, 1)

    rig.run(story())


def test_a_deleted_topics_folder_is_watched_for_longer_than_a_request_takes() -> None:
    rig = Rig(remote_log_storage_request_timeout_ms="500")

    async def story() -> None:
        await rig.create()
        await rig.client.delete_topic(TOPIC)
        await rig.cluster.sleep(20 * US // 2)  # the time limit of a copy
        rig.bucket.objects[f"{rig.folder}/0/{0:020d}-{1:020d}-1-1.log"] = b"late"
        await rig.cluster.sleep(4 * US)
        assert not rig.keys()
        await check_deleted(rig.cluster)

    rig.run(story())


@pytest.mark.soak
def test_an_hour_without_the_store_only_delays_the_uploads() -> None:
    rig = Rig(remote_log_manager_task_interval_ms="30000")
    now_us, minutes = rig.cluster.reactor.now_us, 60

    async def time_of_a_record(offset: int) -> int:
        begin_us = now_us()
        await rig.write(1)
        assert (await rig.client.fetch(TOPIC, 0, offset)).records
        return now_us() - begin_us

    async def story() -> None:
        await rig.create()
        usual_us = max([await time_of_a_record(offset) for offset in range(3)])
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        rig.bucket.fate = lambda what, key, random: Fate(30 * US, None, GONE)
        before = rig.bucket.requests.total()
        for minute in range(minutes):
            assert await time_of_a_record(3 + minute) <= 2 * usual_us
            await rig.cluster.sleep(60 * US)
        # Upload, manifest, removal and scrub each wait 30 s for an answer, and pause as long.
        # The check of the owner's token waits as long, and pauses for its own interval.
        owner_checks = minutes * 60 * US // (30 * US + ownership.INTERVAL_US_MAX)
        assert rig.bucket.requests.total() - before <= 4 * minutes + owner_checks
        assert (rig.leader.local_start_offset, rig.leader.uploads.upload_lag()[0]) == (2, minutes)
        assert await rig.reasons() == [
            f"broker 1: tiered storage fails for t-0, and local data is kept: {GONE}"
        ]
        rig.bucket.fail(None)
        await rig.cluster.sleep(4 * 30 * US)  # a request that hangs, a pause, two looks
        assert rig.leader.local_start_offset == 2 + minutes and await rig.reasons() == []
        await check_objects(rig.cluster, TOPIC, 1)
        assert await rig.offsets() == [*range(3 + minutes)]

    rig.run(story(), limit_us=2 * minutes * 60 * US)


def test_a_damaged_segment_is_not_uploaded_and_another_replica_takes_over() -> None:
    rig = Rig(3)

    async def story() -> None:
        await rig.create()
        rig.bucket.fail(GONE)
        await rig.write(3)
        broker = rig.cluster.leader(TOPIC, 0)
        assert broker is not None
        broker.disk.flip_bit(rig.leader.log.file_at(0).log_path, 500, 1)
        rig.bucket.fail(None)
        await rig.until(lambda: rig.cluster.offline(TOPIC, 0) == {broker.node})
        await check_objects(rig.cluster, TOPIC, 1)
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        assert await rig.offsets() == [0, 1, 2]

    rig.run(story())


@pytest.mark.parametrize("is_uploaded", [True, False])
def test_a_follower_with_a_full_disk_removes_just_what_is_uploaded(is_uploaded: bool) -> None:
    rig = Rig(3, log_dirs_free_bytes_min="1000000")

    async def story() -> None:
        await rig.create({**ON, "local.retention.bytes": "-2", "local.retention.ms": "2500"})
        rig.bucket.fail(None if is_uploaded else GONE)
        await rig.write(4)
        node, follower = next(
            x for x in rig.cluster.replicas(TOPIC, 0).items() if not x[1].is_leader
        )
        await rig.until(lambda: follower.log.tier.end == (3 if is_uploaded else 0))
        disk = rig.cluster.brokers[node].disk
        disk.capacity_bytes = disk.root.used_bytes() + 300_000
        await rig.until(lambda: rig.cluster.brokers[node].broker.manager.disk_nearly_full)
        rig.cluster.cut_off(node)
        assert follower.local_start_offset == 0
        await rig.cluster.sleep(3 * US)
        assert (follower.log_start_offset, follower.local_start_offset) == (0, 3 * is_uploaded)

    rig.run(story())


async def deposed_while_it_lists(rig: Rig) -> None:
    """The listing has its successor's uploads."""
    former, lists = rig.cluster.leader(TOPIC, 0), []
    assert former is not None

    def fate(operation: str, key: str, random: Random) -> Fate:
        if operation != "list" or not key.startswith(rig.folder):
            return Fate()
        lists.append(key)
        return Fate(US + 1, US)

    rig.bucket.fate = fate
    await rig.until(lambda: lists)
    rig.bucket.fail(None)
    former.broker.draining.want(True)
    await rig.until(lambda: rig.cluster.leader(TOPIC, 0) not in (former, None))
    await rig.write(2)


async def retried_during_a_late_removal(rig: Rig) -> None:
    """A segment's batches are stored, its index is not, and the leader lists its folder."""

    def fate(operation: str, key: str, random: Random) -> Fate:
        if operation == "delete":
            return Fate(1000, US, GONE)
        return Fate(1000, None, GONE) if key.endswith(".index") else Fate()

    rig.bucket.fate = fate
    await rig.write(2)
    await rig.cluster.sleep(US)
    rig.bucket.fail(None)


async def retried_by_the_next_leader(rig: Rig) -> None:
    """The same in a later term, whose leader removes what earlier ones have left."""
    rig.cluster.brokers[1].kill()
    rig.cluster.start()
    await rig.until(lambda: rig.cluster.leader(TOPIC, 0))
    await check_objects(rig.cluster, TOPIC, 1)
    await rig.cluster.sleep(AFTER_A_START_US)
    await retried_during_a_late_removal(rig)


async def deleted_during_a_late_upload(rig: Rig) -> None:
    rig.bucket.fate = lambda what, key, random: Fate(1000, US, GONE) if what == "put" else Fate()
    puts = rig.bucket.requests["put"]
    await rig.write(2)
    await rig.until(lambda: rig.bucket.requests["put"] > puts)
    await rig.client.delete_topic(TOPIC)


async def trimmed_while_no_manifest_is_stored(rig: Rig) -> None:
    await rig.write(3)
    await check_objects(rig.cluster, TOPIC, 1)
    BucketWatch(rig.cluster, TOPIC)
    rig.bucket.fate = lambda what, key, random: Fate(1000, None, GONE) if what == "put" else Fate()
    await rig.client.delete_records(TOPIC, 0, 2)
    await rig.cluster.sleep(US)
    rig.bucket.fail(None)


async def written_while_uploads_fail(rig: Rig) -> None:
    await rig.write(2)
    await check_objects(rig.cluster, TOPIC, 1)
    rig.bucket.fate = lambda what, key, random: Fate(1000, None, GONE) if what == "put" else Fate()
    await rig.write(3)
    await rig.cluster.sleep(US)
    if rig.cluster.offline(TOPIC, 0) or rig.leader.log.files_start > 1:
        raise Violation("a local segment is given up, and its object does not exist")
    rig.bucket.fail(None)


async def uploaded_one_after_the_other(rig: Rig) -> None:
    await rig.write(3)


async def killed_between_batches_and_index(rig: Rig) -> None:
    rig.bucket.fate = lambda _, key, random: Fate(1000, None, GONE) if ".index" in key else Fate()
    await rig.write(2)
    await rig.until(lambda: rig.keys(".log"))
    (first,) = rig.keys(".log")
    rig.cluster.brokers[1].kill()
    rig.bucket.fail(None)
    rig.cluster.start()
    await rig.write(1)
    await rig.cluster.sleep(AFTER_A_START_US)
    if first in rig.bucket.objects:
        raise Violation("the first upload is left over")


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize(
    ("race", "nodes", "mutant"),
    [
        (deposed_while_it_lists, 3, "remove-uploads-of-later-terms"),
        (retried_during_a_late_removal, 1, "remove-uploads-of-the-own-term"),
        (retried_by_the_next_leader, 1, "upload-to-an-old-leaders-keys"),
        (deleted_during_a_late_upload, 1, "forget-deleted-topics-at-once"),
        (trimmed_while_no_manifest_is_stored, 1, "remove-before-the-manifest"),
        (written_while_uploads_fail, 1, "delete-before-the-commit"),
        (uploaded_one_after_the_other, 1, "upload-the-index-of-another-segment"),
        (killed_between_batches_and_index, 1, "keep-uploads-of-former-leaders"),
    ],
)
def test_a_race_does_harm_only_without_its_rule(
    race: Callable[[Rig], Coroutine[Any, Any, None]],
    nodes: int,
    mutant: str,
    is_broken: bool,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    if is_broken:
        MUTANTS[mutant].patch(monkeypatch)
    rig = Rig(nodes)

    async def story() -> None:
        await rig.create()
        await check_objects(rig.cluster, TOPIC, 1)
        await race(rig)
        await rig.cluster.sleep(3 * US // 2)
        await check_deleted(rig.cluster)
        if rig.cluster.replicas(TOPIC, 0):
            await check_objects(rig.cluster, TOPIC, 1)

    harm = r"not exist|left over|the manifest names it|of another segment"
    with pytest.raises(Violation, match=harm) if is_broken else nullcontext():
        rig.run(story())


def test_a_topic_that_was_compacted_is_uploaded_with_its_gaps() -> None:
    rig = Rig()

    async def records() -> list[tuple[int, bytes | None]]:
        found: list[tuple[int, bytes | None]] = []
        while not found or found[-1][0] < 7:
            fetched = await rig.client.fetch(TOPIC, 0, found[-1][0] + 1 if found else 0)
            found += [(each.offset, each.key) for each in visible(fetched.records, ())]
        return found

    async def story() -> None:
        own = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}
        await rig.create({**own, "segment.bytes": "1024"})
        for key in b"abbcbcde":
            record, now_ms = (
                Record(key=bytes([key]), value=bytes(1000)),
                rig.cluster.reactor.wall_ms(),
            )
            await rig.client.produce(TOPIC, 0, bytes(build_batch([record], base_timestamp=now_ms)))
        await rig.until(lambda: rig.leader.log.compacted.end == 7)
        before = await records()
        assert [offset for offset, _ in before] == [0, 4, 5, 6, 7]
        await rig.alter({**ON, "cleanup.policy": "delete"})
        await rig.until(lambda: rig.leader.local_start_offset == 7)
        await check_objects(rig.cluster, TOPIC, 1)
        assert await records() == before

    rig.run(story())
