"""The guarantees of several instances, on simulated brokers. Each safety rule has a mutant."""

import json
from collections.abc import Iterator
from contextlib import suppress

import pytest

from jepsen.clients.schemas import text_of
from jepsen.live import runs
from partitions.clients.kafka import ClientError, configs, topics
from partitions.clients.registry import reader, topic, writer
from partitions.clients.registry.checks import Basis
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.reader import RegistryReader
from partitions.clients.registry.writer import RegistryWriter
from partitions.protocol.records import Record
from partitions.protocol.schemas import records
from partitions.protocol.schemas.foreign import LiveKeys
from partitions.protocol.schemas.records import SchemaValue
from partitions.protocol.schemas.state import RegistryState
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from tests.kits.clients.registry import (
    COMPACTED_SOON,
    SECOND_US,
    TOPIC,
    Instance,
    Killed,
    mirror,
    started,
)
from tests.kits.clients.registry_runs import history_of
from tests.kits.soak import first


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    with quiet_logs():
        yield


def with_field(name: str, kind: str) -> str:
    field = {"name": name, "type": kind, "default": 0 if kind == "int" else ""}
    return json.dumps({"type": "record", "name": "Numbered", "fields": [field]})


async def compacted(cluster: SimCluster, gone: bytes) -> None:
    """Wait until no record of the leader has these bytes."""
    while True:
        await mirror(cluster, Record(key=b'{"keytype":"NOOP","magic":0}', value=bytes(1000)))
        await cluster.sleep(2 * SECOND_US)
        replica = cluster.replicas(TOPIC, 0)[cluster.leader(TOPIC, 0).node]
        offsets = range(replica.high_watermark)
        if not any(gone in bytes(replica.read(each, 1, at_least_one=True)) for each in offsets):
            return


async def a_record_between_decision_and_write(cluster, one, other) -> None:
    theirs = records.schema("theirs", 1, SchemaValue(id=1, schema=text_of(7)))
    one.before["PRODUCE"] = lambda: mirror(cluster, theirs)
    assert await one.register("ours", 1) == 2
    assert [await other.ids("theirs"), await other.ids("ours")] == [[1], [2]]


async def an_instance_dies_in_its_transaction(cluster, one, other) -> None:
    one.before["END_TXN"] = one.kill
    with suppress(Killed):
        await one.register("dead", 1)
    began_s = other.now_s()
    await other.register("alive", 2)
    assert other.now_s() - began_s < 5, "it does not wait for the transaction's time-out"
    assert [await other.ids("dead"), await other.ids("alive")] == [[], [1]]


async def an_instance_is_fenced_before_its_commit(cluster, one, other) -> None:
    one.before["END_TXN"] = lambda: other.register("second", 2)
    assert await one.register("first", 1) == 2
    assert [await other.ids("first"), await other.ids("second")] == [[2], [1]]


async def a_commit_loses_its_response_and_another_takes_over(cluster, one, other) -> None:
    async def lose() -> None:
        await other.register("second", 2)
        raise ConnectionError

    await one.register("first", 1)
    one.after["END_TXN"] = lose
    try:
        await one.delete("first")
    except RegistryRefusal as error:
        raise AssertionError("the deletion was tried twice") from error


async def two_schemas_that_only_fit_the_earlier_one(cluster, one, other) -> None:
    await one.register("s", 1)
    one.before["PRODUCE"] = lambda: other.register("s", with_field("x", "string"))
    try:
        await one.register("s", with_field("x", "int"))
    except RegistryRefusal as error:
        assert error.code is Code.INCOMPATIBLE_SCHEMA  # noqa: PT017
    else:
        raise AssertionError("both were registered")


async def a_read_after_an_acknowledgement(cluster, one, other) -> None:
    assert await other.ids("s") == []
    await one.register("s", 1)
    assert await other.ids("s") == [1]


async def a_read_while_an_older_question_is_under_way(cluster, one, other) -> None:
    later = []

    async def meanwhile() -> None:
        await one.register("s", 1)
        later.append(cluster.spawn(other.ids("s")))
        await cluster.sleep(1000)

    await other.ids("s")
    other.after["LIST_OFFSETS"] = meanwhile
    await other.ids("s")
    assert await later[0] == [1]


async def a_read_by_id_after_a_deletion(cluster, one, other) -> None:
    await one.register("s", 1)
    await one.write(lambda state: writer.RegistryChange(None, [records.delete_subject("s", 1)]))
    assert 1 in (await other.reader.current()).schemas
    tombstone = [records.schema("s", 1, None)]
    await one.write(lambda state: writer.RegistryChange(None, tombstone, deletes=True))
    assert 1 not in (await other.reader.recent()).schemas


async def an_id_after_deletion_and_compaction(cluster, one, other) -> None:
    assert [await one.register("kept", 1), await one.register("gone", 2)] == [1, 2]
    await one.delete("gone")
    await compacted(cluster, b'"subject":"gone","version":1,"magic"')
    assert await Instance(cluster).register("new", 3) == 3


async def a_deletion_of_what_others_have_spelled_otherwise(cluster, one, other) -> None:
    ours = records.schema("gone", 1, SchemaValue(id=1, schema='"int"'))
    await mirror(
        cluster, Record(key=ours.key.replace(b'"magic":1', b'"magic":0'), value=ours.value)
    )
    await one.delete("gone")
    await compacted(cluster, ours.key)
    assert not (await Instance(cluster).reader.current()).subjects


async def an_id_in_an_unreadable_record(cluster, one, other) -> None:
    key = records.schema("broken", 1, None).key
    await mirror(cluster, Record(key=key, value=b'{"id":7,"schema":'))
    assert await one.register("broken", 1) == 8
    assert [each.number for each in one.reader.state.versions("broken")] == [2]


async def an_instance_that_was_away_longer_than_tombstones_stay(cluster, one, other) -> None:
    away = Instance(cluster, tombstones_s=4)
    await one.register("gone", 1)
    assert await away.ids("gone") == [1]
    await one.delete("gone")
    await compacted(cluster, b'"subject":"gone","version":1,"magic"')
    assert not (await away.reader.current()).subjects


async def _yes(*arguments, **options):
    return True


async def _as_it_is(self):
    return self.state


def _wrapped(owner, name, change):
    original = getattr(owner, name)
    return owner, name, lambda *arguments: change(original, *arguments)


def _with_aborted(apply, self, part):
    part.aborted_transactions = ()
    apply(self, part)


async def _trusting(commit, *arguments):
    await commit(*arguments)
    return True


async def _doubting(commit, self, *arguments):
    return await commit(self, *arguments) and self._producer is not None


async def _with_any_answer(catch_up, self):
    if self._begun == self._ended:
        await catch_up(self)
    async with self._lock:
        pass


MUTANTS = {
    a_record_between_decision_and_write: (RegistryWriter, "_is_next", _yes),
    an_instance_dies_in_its_transaction: _wrapped(RegistryReader, "_apply", _with_aborted),
    an_instance_is_fenced_before_its_commit: _wrapped(RegistryWriter, "_commit", _trusting),
    a_commit_loses_its_response_and_another_takes_over: _wrapped(
        RegistryWriter, "_commit", _doubting
    ),
    two_schemas_that_only_fit_the_earlier_one: (Basis, "__ne__", lambda self, other: False),
    a_read_after_an_acknowledgement: (RegistryReader, "current", _as_it_is),
    a_read_while_an_older_question_is_under_way: _wrapped(
        RegistryReader, "catch_up", _with_any_answer
    ),
    a_read_by_id_after_a_deletion: (writer, "RECENT_S", 0),
    an_id_after_deletion_and_compaction: (
        records,
        "id_marker",
        lambda name, number: records.config(None, {}),
    ),
    a_deletion_of_what_others_have_spelled_otherwise: (
        LiveKeys,
        "tombstones",
        lambda self, entity: [records.tombstone(entity)],
    ),
    an_id_in_an_unreadable_record: (
        RegistryState,
        "_reserve_id",
        lambda self, subject, value: None,
    ),
    an_instance_that_was_away_longer_than_tombstones_stay: (
        RegistryReader,
        "_may_have_missed_tombstones",
        lambda self: False,
    ),
}


def play(scenario) -> None:
    cluster = started(configs=COMPACTED_SOON)
    cluster.run(scenario(cluster, Instance(cluster), Instance(cluster)))


@pytest.mark.parametrize("scenario", MUTANTS)
def test_the_rule_holds(scenario) -> None:
    play(scenario)


@pytest.mark.guard
@pytest.mark.parametrize("scenario", MUTANTS)
def test_its_mutant_is_caught(scenario, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MUTANTS[scenario])
    with pytest.raises((AssertionError, RegistryRefusal)):
        play(scenario)


@pytest.mark.parametrize("seed", first(1, range(1, 9)))
def test_instances_and_brokers_are_killed_during_registrations(seed: int) -> None:
    verdict = runs.judge(history_of(seed, 2 if seed == 1 else 6, 2 + seed % 2), "schemas")
    assert (verdict.valid, verdict.anomalies) == (True, {})


@pytest.mark.soak
def test_busy_instances_take_turns() -> None:
    cluster = started()
    instances = [Instance(cluster) for _ in range(3)]
    tasks = [cluster.spawn(instances[n % 3].register(f"s{n % 5}", n)) for n in range(60)]

    async def ids() -> list[int]:
        return sorted([await task for task in tasks])

    assert cluster.run(ids()) == list(range(1, 61))


@pytest.mark.parametrize(("instances", "subjects"), [(1, 12), (1, 1), (2, 12)])
def test_concurrent_registrations_succeed_from_afar(instances: int, subjects: int) -> None:
    cluster = started()
    far = [Instance(cluster) for _ in range(instances)]
    for instance in far:
        cluster.move_away(instance, 0.3)
    works = [far[n % instances].register(f"s{n % subjects}", n) for n in range(12)]
    assert sorted(cluster.run(cluster.network().gather(works))) == list(range(1, 13))


def test_without_a_majority_ids_are_read_and_writes_fail_with_a_sentence() -> None:
    cluster = started()
    one = Instance(cluster)
    cluster.run(one.register("s", 1))
    for node in 1, 2:
        cluster.brokers[node].crash()
    cluster.run(one.sleep(5))
    began_s = one.now_s()
    for _ in range(3):
        assert 1 in cluster.run(one.reader.recent()).schemas
    assert one.now_s() - began_s < 2 * reader.SILENCE_S
    with pytest.raises(RegistryRefusal, match=r"^Nothing is changed.*majority of the brokers"):
        cluster.run(one.register("s", 2))
    cluster.start()
    assert cluster.run(one.register("s", 2)) == 2


def test_a_topic_that_was_created_again_is_not_mistaken_for_the_old_one() -> None:
    cluster = started()
    one, client = Instance(cluster), cluster.client()
    cluster.run(one.register("s", 1))
    with pytest.raises(ClientError, match=r"cleanup.policy=delete"):
        cluster.run(topics.delete(client, TOPIC))
    cluster.run(
        configs.alter(client, configs.ConfigOwnerType.TOPIC, {TOPIC: {"cleanup.policy": "delete"}})
    )
    cluster.run(topics.delete(client, TOPIC))
    cluster.run(topic.prepare(client, TOPIC))
    assert len(cluster.replicas(TOPIC, 0)) == 3
    with pytest.raises(RegistryRefusal, match="Restart the registry"):
        cluster.run(one.register("s", 2))
    assert 1 in cluster.run(one.reader.recent()).schemas


def test_a_topic_that_would_lose_or_reorder_records_is_refused() -> None:
    cluster = started()
    client = cluster.client()
    for name, count, sentence in ("a", 1, "cleanup.policy=delete"), ("b", 2, "has 2 partitions"):
        cluster.run(client.create_topic(name, count, 3))
        with pytest.raises(RegistryRefusal, match=sentence):
            cluster.run(topic.prepare(client, name))
