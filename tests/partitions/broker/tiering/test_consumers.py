"""Sessions, old versions of Fetch and leader epochs, where records are only in the store."""

from typing import Any

import pytest

from partitions.broker.storage.remote.reader import RETRY_US
from partitions.clients.kafka import LeaderDestination
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import split_batches
from tests.kits.broker.requests import fetch
from tests.kits.broker.tiering import GONE, TOPIC, Rig

LEADER = LeaderDestination(TOPIC, 0)


async def ask(rig: Rig, request: Any, version: int) -> Any:
    return await rig.client.send(await rig.client.locate(LEADER), request, version=version)


async def read(rig: Rig, offset: int, version: int, **fields: Any) -> Any:
    request = fetch((TOPIC, 0, offset), topic_id=rig.leader.topic_id, **fields)
    return (await ask(rig, request, version)).responses[0].partitions[0]


async def restart(rig: Rig) -> None:
    rig.cluster.brokers[1].kill()
    rig.cluster.start()
    await rig.client.list_offsets(TOPIC, 0)


def test_every_version_gets_an_error_that_its_clients_retry_and_then_the_records() -> None:
    rig, versions = Rig(), range(4, 19)

    async def story() -> None:
        await rig.create()
        await rig.write(1)
        written = (await read(rig, 0, 12)).records
        await rig.write(1)
        await rig.until(lambda: rig.leader.local_start_offset == 1)
        rig.bucket.fail(GONE)
        assert [(await read(rig, 0, version)).error_code for version in (4, 5, 6)] == [
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.KAFKA_STORAGE_ERROR,
        ]
        rig.bucket.fail(None)
        await rig.cluster.sleep(2 * RETRY_US)
        assert all([(await read(rig, 0, version)).records == written for version in versions])

    rig.run(story())


@pytest.mark.parametrize("fails", [False, True])
def test_a_session_gets_remote_records_without_naming_their_partition_again(fails: bool) -> None:
    rig = Rig()

    def parts(response: Any) -> dict[int, Any]:
        return {
            part.partition_index: part.error_code
            or [header.base_offset for header, _ in split_batches(part.records)]
            for topic in response.responses
            for part in topic.partitions
        }

    async def story() -> None:
        await rig.create(partitions=2)
        await rig.write(2)
        await rig.write(1, 1)
        await rig.until(lambda: rig.leader.local_start_offset == 1)
        rig.bucket.fail(GONE if fails else None)
        first = await ask(rig, fetch((TOPIC, 0, 0), (TOPIC, 1, 0), session_epoch=0), 12)
        assert parts(first) == {0: [], 1: [0]}, "local records do not wait for the store"
        session = {"session_id": first.session_id}
        second = await ask(rig, fetch((TOPIC, 1, 1), session_epoch=1, **session), 12)
        assert parts(second) == {0: ErrorCode.KAFKA_STORAGE_ERROR if fails else [0]}
        rig.bucket.fail(None)
        await rig.cluster.sleep(2 * RETRY_US * fails)
        assert parts(await ask(rig, fetch(session_epoch=2, **session), 12)) == {0: [0]}

    rig.run(story())


def test_the_epochs_of_remote_records_are_known_after_a_restart_without_the_store() -> None:
    rig, schema = Rig(), wire.offset_for_leader_epoch

    async def end_of(epoch: int) -> tuple[int, int]:
        part = schema.OffsetForLeaderPartition(partition=0, leader_epoch=epoch)
        topics = [schema.OffsetForLeaderTopic(topic=TOPIC, partitions=[part])]
        response = await ask(rig, schema.OffsetForLeaderEpochRequest(topics=topics), 4)
        (found,) = response.topics[0].partitions
        return found.leader_epoch, found.end_offset

    async def story() -> None:
        await rig.create()
        epochs = []
        for end in (2, 4, 6):
            await rig.write(2)
            epochs.append(rig.leader.leader_epoch)
            await rig.until(lambda end=end: rig.leader.local_start_offset == end - 1)
            await rig.until(lambda: not rig.leader.log.has_garbage)
            await restart(rig)
        rig.bucket.fail(GONE)
        assert [await end_of(epoch) for epoch in epochs] == [*zip(epochs, (2, 4, 6), strict=True)]
        diverged = (await read(rig, 3, 12, last_epoch=epochs[0])).diverging_epoch
        assert (diverged.epoch, diverged.end_offset) == (epochs[0], 2)
        rig.bucket.fail(None)
        records = (await read(rig, 2, 12, last_epoch=epochs[0])).records
        assert split_batches(records)[0][0].leader_epoch == epochs[1]

    rig.run(story())


def test_health_names_the_offsets_of_a_lost_object_until_they_are_given_up() -> None:
    rig = Rig()

    async def story() -> None:
        await rig.create()
        await rig.write(4)
        await rig.until(lambda: rig.leader.local_start_offset == 3)
        del rig.bucket.objects[rig.keys(".log")[1]]
        assert (await read(rig, 1, 12)).error_code and (await read(rig, 2, 12)).records
        (reason,) = await rig.reasons()
        assert "a bad object of t-0: offsets 1 to 1 cannot be read" in reason
        assert reason.endswith("`quorate topic trim t --partition 0 --before 2`")
        tiering = rig.cluster.brokers[1].broker.upkeep.tiering
        assert "offsets 1 to 1" in str(tiering.tiers_of(rig.leader).problem)
        await rig.client.delete_records(TOPIC, 0, 2)
        assert not await rig.reasons()

    rig.run(story())


@pytest.mark.parametrize("pause_s", [31, 400])
def test_a_slow_consumer_with_a_local_backlog_gets_remote_records_too(pause_s: int) -> None:
    rig = Rig(remote_log_manager_task_interval_ms="5000")

    async def story() -> None:
        await rig.create(partitions=2)
        await rig.write(2)
        await rig.write(1, 1)
        await rig.until(lambda: rig.leader.local_start_offset == 1)
        request = fetch((TOPIC, 0, 0), (TOPIC, 1, 0))
        assert not (await ask(rig, request, 12)).responses[0].partitions[0].records
        await rig.cluster.sleep(pause_s * 1_000_000)
        assert all(each.records for each in (await ask(rig, request, 12)).responses[0].partitions)

    rig.run(story(), limit_us=500_000_000)
