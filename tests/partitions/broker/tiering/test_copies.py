"""Copies of objects are checked: those of a restore, and those of a move of the object store."""

import pytest

from metadata.cluster.settings.tiering import MOVED_FROM, RESTORE_FROM, RESTORE_OFFSETS, URL
from partitions.clients.kafka import ClientError, configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.records import Record, build_batch
from partitions.testing.network import US
from partitions.testing.object_store import Fate, MemoryBucket
from partitions.testing.tiering import check_objects
from tests.kits.broker.tiering import GONE, ON, TOPIC, Rig


def test_a_restore_copies_again_what_was_damaged_on_its_way() -> None:
    rig, damaged = Rig(), list[str]()
    objects = rig.bucket.objects

    def fate(operation, key, random):
        if operation == "get" and key.endswith(".log") and not damaged:
            damaged.append(key)
            objects[key] = objects[key][:-1] + b"!"
        return Fate()

    async def story() -> None:
        await rig.create(ON | {"segment.bytes": "5500000"})
        now_ms = rig.cluster.reactor.wall_ms()
        batch = bytes(build_batch([Record(value=bytes(1_000_000))], base_timestamp=now_ms))
        for _ in range(6):
            await rig.client.produce(TOPIC, 0, batch)
        await rig.until(lambda: rig.leader.local_start_offset == 5)
        rig.bucket.fate = lambda what, key, _: Fate() if rig.folder in key else fate(what, key, _)
        source = {RESTORE_FROM: rig.folder, RESTORE_OFFSETS: "0-5"}
        await rig.client.create_topic("again", 1, 1, ON | source)
        await check_objects(rig.cluster, "again", 1)
        assert [objects[key] for key in damaged] == [objects[key] for key in rig.keys(".log")]

    rig.run(story())


async def copied(rig: Rig) -> MemoryBucket:
    """Upload five segments, and copy them to a bucket with short pages."""
    await rig.create()
    await rig.write(6)
    await rig.until(lambda: rig.leader.local_start_offset == 5)
    copy = rig.cluster.brokers[1].bucket = MemoryBucket()
    copy.objects, copy.page_objects = dict(rig.bucket.objects), 3
    return copy


async def move(rig: Rig) -> None:
    moved = {URL: "s3://new", MOVED_FROM: "s3://bucket"}
    await configs.alter(rig.client, ConfigOwnerType.BROKER, {"": moved})


def test_the_store_only_moves_to_a_place_that_has_every_segment() -> None:
    rig = Rig()

    async def story() -> None:
        copy = await copied(rig)
        for key in rig.keys(".log") + rig.keys(".index"):
            whole = copy.objects.pop(key)
            for following in (whole[:-1], whole):
                before = dict(copy.objects)
                with pytest.raises(ClientError, match=key):
                    await move(rig)
                assert copy.objects == before
                copy.objects[key] = following
        await move(rig)
        assert await rig.offsets() == [*range(6)]

    rig.run(story())


def test_an_object_prevents_no_move_if_the_former_store_is_known_to_lack_it_too() -> None:
    rig = Rig()

    async def story() -> None:
        copy, key = await copied(rig), rig.keys(".log")[1]
        del copy.objects[key], rig.bucket.objects[key]
        for answer_us in (1000, 30 * US):
            rig.bucket.fate = lambda *_, answer_us=answer_us: Fate(answer_us, None, GONE)
            with pytest.raises(ClientError, match=key):
                await move(rig)
        rig.bucket.fail(None)
        await rig.cluster.sleep(30 * US)
        await move(rig)

    rig.run(story())


def test_a_long_comparison_goes_on_until_the_move_is_asked_for_again() -> None:
    rig = Rig()

    async def story() -> None:
        copy = await copied(rig)
        copy.fate = lambda *_: Fate(7 * US, None, GONE)
        with pytest.raises(ClientError, match="no response from the store"):
            await move(rig)
        await rig.cluster.sleep(2 * US)
        copy.requests.clear()
        copy.fate = lambda what, key, _: Fate(3 * US) if rig.folder in key else Fate()
        for _ in range(2):
            with pytest.raises(ClientError, match="goes on: repeat the command"):
                await move(rig)
        await rig.cluster.sleep(10 * US)
        assert copy.requests["list"] == 5
        await move(rig)

    rig.run(story())
