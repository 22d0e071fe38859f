"""Operations on groups, and a share consumer, while brokers fail."""

from typing import Any

import pytest

from partitions.clients.kafka import (
    Client,
    ClientError,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    configs,
    offsets,
    records,
    topics,
)
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.progress import positions, progress
from partitions.clients.kafka.groups.resets import Goal, Move
from partitions.clients.kafka.groups.share_consumer import (
    ACCEPT,
    RELEASE,
    RENEW,
    AcquiredRecord,
    ShareConsumer,
    acquired_records,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey
from partitions.testing import SimCluster
from partitions.testing.network import SimConnection

WORDS = TopicPartition("words", 0)


def started() -> tuple[SimCluster, Client]:
    """Three brokers. `words` has three records, of which the group `readers` has read one."""
    cluster = SimCluster(1)
    cluster.start()
    retry = RetryPolicy(30, wait_for_cluster=True)
    client = Client(cluster.network(), cluster.bootstrap, timeout_s=3, retry=retry)

    async def fill() -> None:
        await cluster.all_alive()
        await topics.create(client, WORDS.topic, 1, 3)
        batch = build_batch([Record(value=b"%d" % n) for n in range(3)], base_timestamp=1)
        await records.produce(client, WORDS, bytes(batch), idempotent=True)
        await offsets.commit(client, "readers", {WORDS: 1})

    cluster.run(fill())
    return cluster, client


def watch(monkeypatch: pytest.MonkeyPatch, on_request: Any) -> None:
    """Call `on_request` with the connection and the API after each request is sent."""
    send = SimConnection.request

    def request(connection: SimConnection, message: Any, *more: Any) -> Any:
        response = send(connection, message, *more)
        return on_request(connection, message.API_KEY, response) or response

    monkeypatch.setattr(SimConnection, "request", request)


@pytest.mark.parametrize("during", [ApiKey.DESCRIBE_GROUPS, ApiKey.OFFSET_COMMIT])
def test_a_coordinator_fails_during_a_description_or_a_reset(
    during: ApiKey, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, client = started()
    first = cluster.brokers[cluster.run(client.coordinator(CoordinatorDestination("readers")))]
    watch(monkeypatch, lambda _, key, __: key is during and first.running and first.crash())

    async def story() -> None:
        group = await descriptions.describe(client, "readers")
        assert group is not None
        assert (group.kind, group.state) == (GroupProtocol.CLASSIC, "Empty")
        assert (group.coordinator == first.node) is first.running
        assert await resets.plan(client, {"g": {WORDS: Goal("shift", 1)}}, {"g": {WORDS: 1}}) == {
            "g": {WORDS: Move(1, 2)}
        }
        assert await resets.set_offsets(client, "readers", group.kind, {WORDS: 2}) == {WORDS: 0}
        assert (await progress(client, group)).lag == 1

    cluster.run(story())
    assert not first.running


def test_groups_are_deleted_in_one_request_for_each_broker(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, client = started()
    names, sent = [f"g{number}" for number in range(20)], []
    for name in names:
        cluster.run(offsets.commit(client, name, {WORDS: 1}))
    watch(monkeypatch, lambda _, key, __: sent.append(key))
    fresh = Client(cluster.network(), cluster.bootstrap)
    found = cluster.run(descriptions.delete(fresh, [*names, "nobody"]))
    assert found.pop("nobody").code is ErrorCode.GROUP_ID_NOT_FOUND
    assert found == dict.fromkeys(names)
    assert sent.count(ApiKey.FIND_COORDINATOR) == 1
    assert sent.count(ApiKey.DELETE_GROUPS) <= 3
    listed, failures = cluster.run(descriptions.list_groups(fresh))
    assert ([each.group for each in listed], failures) == (["readers"], {})


def test_a_deletion_whose_response_is_lost_succeeds(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, client = started()
    lost = []

    async def lose(response: Any) -> None:
        lost.append(await response)
        raise ConnectionResetError

    def on_request(_: SimConnection, key: ApiKey, response: Any) -> Any:
        return lose(response) if key is ApiKey.DELETE_GROUPS and not lost else None

    watch(monkeypatch, on_request)
    assert cluster.run(descriptions.delete(client, ["readers"])) == {"readers": None}
    assert [each.error_code for each in lost[0].results] == [0]


def test_a_share_consumer_outlives_its_leader() -> None:
    cluster, client = started()
    failures: list[ClientError] = []
    member = ShareConsumer(client, "crew", "one", WORDS.topic, failures.append)

    async def take() -> AcquiredRecord:
        while not (found := await member.fetch(1, 0.1)):
            pass
        return found[0]

    async def story() -> None:
        at_once = {"crew": {"share.redelivery.backoff.ms": "0"}}
        await configs.alter(client, configs.ConfigOwnerType.GROUP, at_once)
        first = await take()
        for kind in (RENEW, RELEASE):
            assert await member.acknowledge(first, kind) is None
        again = await take()
        assert (again.record.value, first.deliveries, again.deliveries) == (b"0", 1, 2)
        failures.clear()
        cluster.leader(*WORDS).crash()
        assert await member.acknowledge(again, ACCEPT) is not None, "its lock is lost"
        for value in (b"0", b"1", b"2"):
            message = await take()
            assert (message.record.value, await member.acknowledge(message, ACCEPT)) == (
                value,
                None,
            )
        assert failures
        await member.close()
        group = await descriptions.describe(client, "crew")
        assert (group.kind, group.members) == (GroupProtocol.SHARE, [])
        assert (await positions(client, "crew", GroupProtocol.SHARE))[WORDS].offset == 3

    cluster.run(story())


def test_a_header_whose_name_is_not_utf8_does_not_hold_up_its_batch() -> None:
    written = [Record(0, 5, None, b"a", (("grX", b"1"),)), Record(1, 5, None, b"b")]
    batch = bytes(build_batch(written, base_timestamp=5)).replace(b"grX", b"gr\xfc")
    acquired = wire.share_fetch.AcquiredRecords(first_offset=0, last_offset=1, delivery_count=1)
    part = wire.share_fetch.PartitionData(records=batch, acquired_records=[acquired])
    (first, _), (second, _) = acquired_records(part)
    assert (first.headers, second.value) == ((("gr\ufffd", b"1"),), b"b")
