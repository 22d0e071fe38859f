"""The last copy is never deleted on an assumption: stale directories, clones, lost objects."""

import re
from collections.abc import Callable
from contextlib import nullcontext, suppress
from unittest.mock import patch

import pytest

from jepsen.mutants import MUTANTS
from metadata.cluster.feature_levels import OBJECT_STORE_OWNER
from metadata.cluster.quorum import controller
from partitions.broker.storage.remote.folders import marker_key
from partitions.broker.storage.remote.manifest import RemoteManifest
from partitions.broker.tiering import leader
from partitions.clients.kafka import ClientError, TopicPartition, tiering, topics
from partitions.testing.broker import CLUSTER_ID
from partitions.testing.copies import Violation
from partitions.testing.network import US, address_of
from partitions.testing.object_store import Fate
from partitions.testing.tiering import check_deleted, check_objects, stored_manifest
from raftlog.boundary import watching
from tests.kits.broker.tiering import AFTER_A_START_US, GONE, OFF, ON, TOPIC, Rig
from tests.partitions.broker.tiering.uploads import require, restart, uploaded

KEEPING = {**ON, "local.retention.bytes": "-2"}


def is_stopped(rig: Rig) -> bool:
    return "is stopped" in rig.cluster.running()[0].broker.upkeep.tiering.problem()


async def on_a_stale_copy(rig: Rig, own: dict[str, str] = ON) -> dict[str, bytes]:
    """The copy has 3 records, and the store has 7. Returns its objects."""
    await rig.create(own)
    await uploaded(rig, 3)
    old = await restart(rig)
    await uploaded(rig, 5)
    await restart(rig)
    await check_objects(rig.cluster, TOPIC, 1)
    objects = dict(rig.bucket.objects)
    await restart(rig, old)
    return objects


async def untouched(rig: Rig, objects: dict[str, bytes]) -> None:
    await rig.cluster.sleep(AFTER_A_START_US)
    require(of_topics(rig.bucket.objects) == of_topics(objects), "the store was changed")


def of_topics(objects: dict[str, bytes]) -> dict[str, bytes]:
    return {key: data for key, data in objects.items() if not re.search("/keep-|/owner/", key)}


async def resume(rig: Rig, stop_id: str | None = None) -> None:
    stop = rig.cluster.brokers[1].broker.upkeep.tiering.tiers_of(rig.leader).stop
    stop_id = stop_id or str(stop and stop["id"])
    await tiering.resume(rig.client, address_of(1), TopicPartition(TOPIC, 0), stop_id)


def a_stale_copy_uploads_trims_and_turns_off_without_effect(rig: Rig) -> None:
    async def story() -> None:
        objects = await on_a_stale_copy(rig)
        await rig.write(9)
        await rig.client.delete_records(TOPIC, 0, 10)
        await untouched(rig, objects)
        (reason,) = await rig.reasons()
        assert "t-0 is stopped" in reason and "offsets 2 to 6, which its log does not" in reason
        assert reason.endswith("`quorate topic resume t --dry-run`")
        await rig.alter(OFF)
        await restart(rig)
        await untouched(rig, objects)

    rig.run(story())


def a_stale_copy_in_which_tiering_is_off(rig: Rig) -> None:
    async def story() -> None:
        await rig.create(KEEPING)
        await uploaded(rig, 3)
        await rig.alter(OFF)
        await rig.until(lambda: not rig.keys())
        old = await restart(rig)
        await rig.alter(KEEPING)
        rig.leader.log.roll()
        await rig.until(lambda: rig.leader.tiered_end_offset == 3)
        await check_objects(rig.cluster, TOPIC, 1)
        objects = dict(rig.bucket.objects)
        await restart(rig, old)
        await untouched(rig, objects)

    rig.run(story())


def a_stale_copy_finds_segments_without_a_manifest(rig: Rig, damage: bytes | None = None) -> None:
    async def story() -> None:
        objects = await on_a_stale_copy(rig)
        rig.cluster.brokers[1].kill()
        rig.bucket.objects = {key: data for key, data in objects.items() if "/manif" not in key}
        if damage is not None:
            rig.bucket.objects = dict.fromkeys(objects, damage) | rig.bucket.objects
        objects = dict(rig.bucket.objects)
        rig.cluster.start()
        await untouched(rig, objects)

    rig.run(story())


def a_stale_copy_finds_a_damaged_manifest(rig: Rig) -> None:
    a_stale_copy_finds_segments_without_a_manifest(rig, b"damaged")


def a_stale_copy_deletes_the_topic(rig: Rig) -> None:
    async def story() -> None:
        objects = await on_a_stale_copy(rig)
        await rig.until(lambda: is_stopped(rig))
        await rig.client.delete_topic(TOPIC)
        await untouched(rig, objects)
        assert not rig.cluster.brokers[1].broker.metadata.image.remote_topics

    rig.run(story())


def a_stale_copy_lacks_a_topic_and_a_partition(rig: Rig) -> None:
    async def story() -> None:
        await rig.create()
        old = await restart(rig)
        await rig.client.create_topic("newer", 1, 1, ON)
        await topics.grow(rig.client, TOPIC, 2)
        await rig.write(3, 1)
        await rig.cluster.sleep(US)
        objects = dict(rig.bucket.objects)
        await restart(rig, old)
        await rig.cluster.sleep(US // 2)
        await rig.client.delete_topic(TOPIC)
        await untouched(rig, objects)

    rig.run(story())


def an_operator_gives_up_only_what_was_shown(rig: Rig) -> None:
    async def story() -> None:
        objects = await on_a_stale_copy(rig)
        await rig.until(lambda: is_stopped(rig))
        with suppress(ClientError):
            await resume(rig, "0badcafe")
        await untouched(rig, objects)
        await rig.write(1)
        await resume(rig)
        await rig.cluster.sleep(US)
        for _ in range(3):  # through the terms that the other history had
            await check_objects(rig.cluster, TOPIC, 1)
            found = await stored_manifest(rig.cluster, f"{rig.folder}/0")
            assert isinstance(found, RemoteManifest) and found.end == 3
            await restart(rig)
        assert await rig.offsets() == [0, 1, 2, 3] and not await rig.reasons()
        await rig.client.delete_topic(TOPIC)
        await check_deleted(rig.cluster)
        assert not rig.keys()

    rig.run(story())


def clone_of(rig: Rig) -> Rig:
    """Both clusters live on, each while the other's time stands still. They have no tokens."""
    with patch.object(controller, "LEVEL_MAX", OBJECT_STORE_OWNER - 1):
        rig.run(rig.create())
    rig.run(uploaded(rig, 4))
    rig.run(pause(rig))
    clone, disk = Rig(), rig.cluster.run(restart(rig))
    rig.run(pause(rig, US // 4))
    clone.cluster.brokers[1].kill()
    clone.cluster.brokers[1].find_disk(disk)
    clone.bucket.objects, clone.folder = rig.bucket.objects, rig.folder
    clone.cluster.start()
    clone.run(pause(clone))
    return clone


async def pause(rig: Rig, time_us: int = 2 * US) -> None:
    await rig.cluster.sleep(time_us)


def a_clone_trims_while_the_original_runs(rig: Rig) -> None:
    clone = clone_of(rig)
    rig.run(pause(rig))
    segments = rig.keys(".log")
    clone.run(clone.client.delete_records(TOPIC, 0, 3))
    clone.run(pause(clone))
    require({*segments} <= {*rig.keys(".log")}, "the original's objects are removed")
    assert is_stopped(clone) and not is_stopped(rig)
    clone.run(clone.client.delete_topic(TOPIC))
    clone.run(pause(clone))
    rig.run(uploaded(rig, 2))
    assert rig.cluster.run(rig.offsets()) == [*range(6)]


def a_clone_uploads_while_the_original_runs(rig: Rig) -> None:
    clone = clone_of(rig)
    clone.run(clone.write(3))
    clone.run(pause(clone))
    objects = dict(rig.bucket.objects)
    rig.run(rig.write(3))
    rig.run(rig.client.delete_records(TOPIC, 0, 2))
    rig.run(pause(rig))
    require(objects.items() <= rig.bucket.objects.items(), "the clone's objects are removed")
    assert is_stopped(rig) and rig.leader.local_start_offset <= 3


def the_source_of_a_restore_is_deleted(rig: Rig) -> None:
    async def story() -> None:
        await rig.create()
        await uploaded(rig, 3)
        rig.bucket.fate = lambda what, key, _: Fate(1000, None, GONE) if what == "copy" else Fate()
        source = {"remote.log.restore.from": rig.folder, "remote.log.restore.offsets": "0-2"}
        await rig.client.create_topic("saved", 1, 1, ON | source)
        await rig.client.delete_topic(TOPIC)
        await rig.cluster.sleep(US)
        require(len(rig.keys(".log")) == 2, "the source is removed")
        rig.bucket.fail(None)
        await check_deleted(rig.cluster)
        assert (await rig.client.fetch("saved", 0, 1)).records

    rig.run(story())


def objects_vanish_and_shrink_before_local_retention(rig: Rig) -> None:
    async def story() -> None:
        await rig.create(KEEPING)
        await uploaded(rig, 5)
        objects = {key: rig.bucket.objects[key] for key in rig.keys(".log") + rig.keys(".index")}
        del rig.bucket.objects[rig.keys(".index")[0]]
        rig.bucket.objects[rig.keys(".log")[1]] += b"more"
        rig.bucket.objects[rig.keys(".log")[2]] = b"less"
        del rig.bucket.objects[rig.keys(".log")[3]]
        rig.bucket.fate = lambda what, key, _: (
            Fate(1000, None, GONE) if ".log" in key and what == "put" else Fate()
        )
        await rig.alter(ON)
        await rig.cluster.sleep(US // 2)
        require(rig.leader.local_start_offset == 0, "the last copy is removed")
        assert "quorate topic trim" not in str(await rig.reasons())
        rig.bucket.fail(None)
        await rig.cluster.sleep(2 * US)
        require(objects.items() <= rig.bucket.objects.items(), "objects are not uploaded again")
        assert rig.leader.local_start_offset == 4 and not await rig.reasons()

    rig.run(story())


def no_manifest_is_stored_before_local_retention(rig: Rig) -> None:
    async def story() -> None:
        await rig.create()
        await check_objects(rig.cluster, TOPIC, 1)
        rig.bucket.fate = lambda _, key, __: Fate(1000, None, GONE) if "/manif" in key else Fate()
        await rig.write(3)
        await rig.cluster.sleep(US)
        require(rig.leader.local_start_offset == 0, "no restore would find the last copy")
        assert rig.leader.tiered_end_offset == 2

    rig.run(story())


def the_store_is_not_mounted(rig: Rig) -> None:
    async def story() -> None:
        await rig.create()
        await uploaded(rig, 3)
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        objects, rig.bucket.objects = rig.bucket.objects, {}
        reading = rig.cluster.spawn(rig.offsets())
        await rig.cluster.sleep(US // 2)
        (reason,) = await rig.reasons()
        require(not rig.cluster.brokers[1].broker.manager.remote.damage, "it counts as lost")
        assert (
            f"does not see s3://bucket/{marker_key(CLUSTER_ID)}" in reason and "trim" not in reason
        )
        await rig.write(2)
        await rig.cluster.sleep(US // 2)
        assert not rig.bucket.objects
        rig.bucket.objects = objects
        assert (await reading)[:3] == [0, 1, 2]

    rig.run(story())


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize(
    ("story", "mutant"),
    [
        (a_stale_copy_uploads_trims_and_turns_off_without_effect, "claim-any-folder"),
        (a_stale_copy_in_which_tiering_is_off, "know-every-segment-of-a-manifest"),
        (a_stale_copy_finds_segments_without_a_manifest, "claim-any-folder"),
        (a_stale_copy_finds_a_damaged_manifest, "claim-any-folder"),
        (a_stale_copy_deletes_the_topic, "empty-a-folder-that-is-to-be-kept"),
        (a_stale_copy_lacks_a_topic_and_a_partition, "overlook-added-partitions"),
        (an_operator_gives_up_only_what_was_shown, "resume-any-stop"),
        (a_clone_trims_while_the_original_runs, "claim-a-folder-only-once"),
        (a_clone_uploads_while_the_original_runs, "claim-a-folder-only-once"),
        (the_source_of_a_restore_is_deleted, "remove-the-source-of-a-restore"),
        (objects_vanish_and_shrink_before_local_retention, "delete-without-seeing-the-object"),
        (objects_vanish_and_shrink_before_local_retention, "never-upload-again"),
        (no_manifest_is_stored_before_local_retention, "delete-before-the-manifest"),
        (the_store_is_not_mounted, "take-not-found-for-lost"),
    ],
)
def test_a_mistake_does_harm_only_without_its_rule(
    story: Callable[[Rig], None], mutant: str, is_broken: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_broken:
        MUTANTS[mutant].patch(monkeypatch)
    with pytest.raises(Violation) if is_broken else nullcontext():
        story(Rig())


def test_a_stale_copy_that_lacks_nothing_goes_on_above_the_manifests_of_later_terms() -> None:
    rig = Rig()

    async def story() -> None:
        await rig.create()
        await uploaded(rig, 3)
        old = await restart(rig)
        for disk in (None, None, old, None):
            await restart(rig, disk)
            await rig.cluster.sleep(US // 4)
        await uploaded(rig, 2)
        assert not await rig.reasons()

    rig.run(story())


@pytest.mark.parametrize("is_on_again", [False, True])
def test_a_manifest_from_before_tiering_was_turned_off_stops_nobody(is_on_again: bool) -> None:
    rig = Rig()

    async def story() -> None:
        await rig.create(KEEPING)
        await uploaded(rig, 3)
        rig.bucket.fate = lambda _, key, __: Fate(1000, None, GONE) if "/manif" in key else Fate()
        await rig.alter(OFF)
        await rig.until(lambda: not rig.leader.tiered_end_offset)
        if is_on_again:
            await rig.alter(ON)
            await rig.cluster.sleep(US // 2)
        await restart(rig)
        rig.bucket.fail(None)
        await rig.write(1)
        await rig.cluster.sleep(AFTER_A_START_US)
        assert not await rig.reasons() and bool(rig.keys(".log")) is is_on_again

    rig.run(story())


def test_a_leader_that_has_rolled_elsewhere_uploads_the_same_objects_again() -> None:
    rig = Rig(3)

    async def story() -> None:
        await rig.create({**KEEPING, "segment.bytes": "3500"})
        former = rig.cluster.leader(TOPIC, 0)
        assert former is not None
        for count in (1, 1, 3):
            await rig.write(count)
            await rig.cluster.sleep(US // 10)
            for replica in rig.cluster.replicas(TOPIC, 0).values():
                if not replica.is_leader:
                    replica.log.roll()
        await check_objects(rig.cluster, TOPIC, 1)
        objects = {
            key: rig.bucket.objects.pop(key) for key in rig.keys(".log") + rig.keys(".index")
        }
        former.kill()
        await rig.alter({"local.retention.bytes": "1"})
        await rig.cluster.sleep(3 * US)
        assert objects and objects.items() <= rig.bucket.objects.items(), await rig.reasons()
        await rig.until(lambda: rig.leader.local_start_offset == 2)
        assert await rig.offsets() == [*range(5)]

    rig.run(story())


@pytest.mark.parametrize(
    ("method", "place"),
    [("_upload", "duty uploads"), ("_remove", "duty removals"), ("look", "duty tiering")],
)
def test_an_unexpected_exception_ends_one_turn(method, place, monkeypatch) -> None:
    usual, errors = getattr(leader.TierLeader, method), [KeyError("bug")]

    def once(self):
        if errors:
            raise errors.pop()
        return usual(self)

    monkeypatch.setattr(leader.TierLeader, method, once)
    rig = Rig()
    with watching(expected=place) as seen:
        rig.run(rig.create())
        rig.run(uploaded(rig, 3))
    assert len(seen) == 1
