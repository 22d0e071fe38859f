"""Topics that refuse records without a schema of their subject, on simulated brokers."""

from collections.abc import Iterator

import pytest

from partitions.broker.api.data import schema_checks
from partitions.clients.kafka import NO_RETRY, ClientError
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record, build_batch, iter_records, split_batches
from partitions.protocol.schemas import records
from partitions.protocol.schemas.records import SchemaValue
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from tests.kits.clients.registry import SECOND_US, TOPIC, Instance, mirror, started

pytestmark = pytest.mark.sim
VALUES = {"confluent.value.schema.validation": "true"}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    with quiet_logs():
        yield


def framed(number: int, size: int = 1) -> bytes:
    return b"\0" + number.to_bytes(4) + bytes(size)


def batch_of(cluster: SimCluster, *written: Record | bytes | None, **options) -> bytes:
    listed = [each if isinstance(each, Record) else Record(value=each) for each in written]
    return bytes(build_batch(listed, base_timestamp=cluster.network().wall_ms(), **options))


async def outcome(cluster: SimCluster, *written, topic: str = "t", **options) -> ClientError | None:
    """Of one attempt: a valid batch needs no second one."""
    client = cluster.client()
    await client.fetch(topic, 0, 0)
    client.retry = NO_RETRY
    try:
        await client.produce(topic, 0, batch_of(cluster, *written, **options))
    except ClientError as error:
        return error
    return None


async def stored(cluster: SimCluster) -> list[bytes | None]:
    data = (await cluster.client().fetch("t", 0, 0)).records
    batches = (batch for header, batch in split_batches(data) if not header.control)
    return [record.value for batch in batches for record in iter_records(batch)]


def test_only_schemas_of_the_subject_pass_and_the_error_names_the_record() -> None:
    cluster = started()

    async def check() -> None:
        one = Instance(cluster)
        await cluster.client().create_topic("t", 1, 3, VALUES)
        assert [await one.register("t-value", 1), await one.register("other", 2)] == [1, 2]
        guid = one.reader.state.schemas[1].guid
        by_guid = Record(value=b"x", headers=(("__value_schema_id", b"\1" + guid + b"\0"),))
        good = [framed(1), None, framed(1, 200), framed(1, 20_000), by_guid]
        assert await outcome(cluster, *good) is None
        overruled = Record(value=framed(1), headers=(("__value_schema_id", framed(2)),))
        for bad, words in [
            (framed(2), "schema 2, which the subject t-value lacks"),
            (framed(3, 200), "schema 3"),
            (overruled, "schema 2"),
            (b'{"a": 1}', "does not begin with the id"),
            (b"", "does not begin with the id"),
            (framed(1)[:4], "does not begin with the id"),
        ]:
            error = await outcome(cluster, framed(1), bad, codec=Codec.ZSTD)
            assert error.code is ErrorCode.INVALID_RECORD
            assert "record 1 of the batch" in error.reason and words in error.reason
        assert await one.register("t-value", 2) == 2
        assert await outcome(cluster, framed(2)) is None
        assert len(await stored(cluster)) == len(good) + 1
        await one.delete("t-value")
        await cluster.sleep(schema_checks.STALE_US + 1)
        assert (await outcome(cluster, framed(1))).code is ErrorCode.INVALID_RECORD

    cluster.run(check(), limit_us=200 * SECOND_US)


def test_keys_are_checked_by_their_own_strategy() -> None:
    cluster = started()
    strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
    settings = {
        "confluent.key.schema.validation": "true",
        "confluent.key.subject.name.strategy": strategy,
    }

    async def check() -> None:
        await cluster.client().create_topic("t", 1, 3, settings)
        text = '{"type":"fixed","name":"a.K","size":1}'
        await mirror(cluster, records.schema("t-a.K", 1, SchemaValue(id=1, schema=text)))
        assert await outcome(cluster, Record(key=framed(1, 100), value=b"any"), b"no key") is None
        assert "has a key" in (await outcome(cluster, Record(key=b"plain"))).reason

    cluster.run(check())


def test_batches_keep_their_order_while_the_first_waits() -> None:
    cluster = started()

    async def check() -> None:
        one, client = Instance(cluster), cluster.client()
        await client.create_topic("t", 1, 3, VALUES)
        for number in (1, 2):
            await one.register("t-value", number)
        assert await outcome(cluster, framed(1)) is None
        values = [framed(2), framed(1), None, framed(2)]
        assert await client.pipeline("t", 0, [batch_of(cluster, each) for each in values]) == [
            1,
            2,
            3,
            4,
        ]

    cluster.run(check())


@pytest.mark.guard
def test_the_mutant_that_lets_known_schemas_overtake_is_caught(monkeypatch) -> None:
    holds, origins = schema_checks.SchemaChecks.holds, iter(range(1000))
    monkeypatch.setattr(
        schema_checks.SchemaChecks,
        "holds",
        lambda self, origin, *more: holds(self, (next(origins), 0), *more),
    )
    with pytest.raises(AssertionError):
        test_batches_keep_their_order_while_the_first_waits()


@pytest.mark.parametrize("version", [1, 2])
def test_a_transaction_waits_for_its_schemas_and_then_for_its_coordinator(version: int) -> None:
    cluster = started()

    async def check() -> None:
        await cluster.client().create_topic("t", 1, 3, VALUES)
        await Instance(cluster).register("t-value", 1)
        producer = cluster.transactional_producer("p", version)
        await producer.start()
        await producer.add([("t", 0)])
        own = {
            "producer_id": producer.identity.producer_id,
            "producer_epoch": producer.identity.epoch,
        }
        batches = [
            batch_of(cluster, framed(1), base_sequence=n, transactional=True, **own)
            for n in range(3)
        ]
        assert await producer.pipeline("t", 0, batches) == [0, 1, 2]
        await producer.end(commits=True)

    cluster.run(check())


def test_a_schema_of_an_aborted_transaction_does_not_count() -> None:
    cluster = started()

    async def check() -> None:
        await cluster.client().create_topic("t", 1, 3, VALUES)
        producer = cluster.transactional_producer("p")
        await producer.start()
        await producer.add([(TOPIC, 0)])
        own = {
            "producer_id": producer.identity.producer_id,
            "producer_epoch": producer.identity.epoch,
        }
        version = records.schema("t-value", 1, SchemaValue(id=1, schema='"int"'))
        await producer.produce(
            TOPIC, 0, batch_of(cluster, version, base_sequence=0, transactional=True, **own)
        )
        assert (await outcome(cluster, framed(1))).code is ErrorCode.INVALID_RECORD
        await producer.end(commits=False)
        await cluster.sleep(SECOND_US)
        assert (await outcome(cluster, framed(1))).code is ErrorCode.INVALID_RECORD

    cluster.run(check())


def test_without_the_registrys_topic_known_ids_pass_and_new_ones_are_to_be_retried() -> None:
    cluster = SimCluster(1, whole_trace=False)
    cluster.start()

    async def check() -> None:
        await cluster.all_alive()
        client = cluster.client()
        await client.create_topic("t", 1, 3, VALUES)
        error = await outcome(cluster, framed(1))
        assert error.retriable and "_schemas does not exist" in error.reason
        await client.create_topic(TOPIC, 1, 1, {"cleanup.policy": "compact"})
        await client.reassign(TOPIC, 0, [cluster.leader("t", 0).node % 3 + 1])
        await cluster.sleep(5 * SECOND_US)
        for n in (1, 2):
            await mirror(cluster, records.schema("t-value", n, SchemaValue(id=n, schema=f'"{n}"')))
        assert await outcome(cluster, framed(1)) is None
        holder = cluster.leader(TOPIC, 0)
        assert holder is not cluster.leader("t", 0)
        holder.crash()
        for pause_us in (0, schema_checks.REFRESH_US + 1, schema_checks.STALE_US + 1):
            await cluster.sleep(pause_us)
            assert await outcome(cluster, framed(1)) is None
            assert (await outcome(cluster, framed(2))).code is ErrorCode.NOT_ENOUGH_REPLICAS
        holder.start()
        await client.produce("t", 0, batch_of(cluster, framed(2)))

    cluster.run(check(), limit_us=300 * SECOND_US)
