"""What transactional producers must not do, with Kafka's error for each."""

from collections.abc import Awaitable, Callable

import pytest

from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.records.header import ATTRIBUTES_AT
from partitions.protocol.records.validation import write_crc
from partitions.testing import SimCluster, SimConsumer
from partitions.testing.client import ProducerIdentity
from partitions.testing.transactions import TransactionalProducer
from tests.partitions.sim.transactions import TOPIC, batch

TIMEOUT_MS = 2_000
Story = Callable[[SimCluster, TransactionalProducer], Awaitable[None]]


async def refusal(work: Awaitable[object]) -> ErrorCode:
    """The error of a request that is refused."""
    with pytest.raises(ClientError, check=lambda error: not error.retriable) as caught:
        await work
    return caught.value.code


async def committed(cluster: SimCluster, partitions: int = 1) -> list[bytes | None]:
    """What a consumer with read_committed reads of partition 0."""
    reader = cluster.client()
    reader.read_committed = True
    consumer = SimConsumer(reader, TOPIC, partitions)
    await consumer.read_to_end()
    return [value for value in consumer.values[0] if value is not None]


async def write(producer: TransactionalProducer, value: bytes, sequence: int = 0) -> None:
    """Write one record as part of the transaction."""
    await producer.add([(TOPIC, 0)])
    await producer.produce(TOPIC, 0, batch(producer, value, sequence))


async def zombie(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A producer whose successor has started can neither write nor commit."""
    await write(producer, b"lost")
    successor = cluster.transactional_producer("x", 2, TIMEOUT_MS)
    await successor.start()
    fenced = (ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.PRODUCER_FENCED)
    late = batch(producer, b"late", 1)
    assert await refusal(producer.produce(TOPIC, 0, late)) in fenced
    assert await refusal(producer.end(commits=True)) in fenced
    assert await committed(cluster) == []


async def past_epoch(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A batch of an earlier epoch arrives when the next transaction is open."""
    before = producer.identity
    await write(producer, b"first")
    await producer.end(commits=True)
    await producer.start()
    await write(producer, b"second")
    now, producer.identity = producer.identity, before
    late = batch(producer, b"late", 1)
    producer.identity = now
    code = await refusal(producer.produce(TOPIC, 0, late))
    assert code is ErrorCode.INVALID_PRODUCER_EPOCH
    await producer.end(commits=True)
    assert await committed(cluster) == [b"first", b"second"]


async def ended_twice(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A repeated EndTxn succeeds, the opposite decision is refused."""
    before = producer.identity
    await write(producer, b"once")
    await producer.end(commits=True)
    producer.identity = before
    producer._added = {(TOPIC, 0)}
    await producer.end(commits=True)
    producer.identity = before
    producer._added = {(TOPIC, 0)}
    wrong = (ErrorCode.INVALID_TXN_STATE, ErrorCode.PRODUCER_FENCED)
    assert await refusal(producer.end(commits=False)) in wrong
    assert await committed(cluster) == [b"once"]


async def too_late(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A transaction that timed out is aborted, and consumers no longer wait for it."""
    await write(producer, b"slow")
    await cluster.sleep(2_000 * TIMEOUT_MS)
    assert await committed(cluster) == []
    refusals = (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_TXN_STATE)  # by transaction version
    assert await refusal(producer.end(commits=True)) in refusals
    successor = cluster.transactional_producer("x", 1, TIMEOUT_MS)
    await successor.start()
    await write(successor, b"again")
    await successor.end(commits=True)
    assert await committed(cluster) == [b"again"]


async def deleted_topic(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A transaction ends although one of its topics was deleted meanwhile."""
    await cluster.client().create_topic("gone", 1, 3)
    await producer.add([("gone", 0)])
    await producer.produce("gone", 0, batch(producer, b"gone", 0))
    await write(producer, b"kept")
    await cluster.client().delete_topic("gone")
    await producer.end(commits=True)
    await write(producer, b"next", 0 if producer.identity.epoch else 1)
    await producer.end(commits=True)
    assert await committed(cluster) == [b"kept", b"next"]


async def out_of_order(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A missing batch inside a transaction."""
    await write(producer, b"first")
    code = await refusal(producer.produce(TOPIC, 0, batch(producer, b"third", 2)))
    assert code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    await producer.produce(TOPIC, 0, batch(producer, b"second", 1))
    await producer.end(commits=True)
    assert await committed(cluster) == [b"first", b"second"]


async def outside(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A record outside of the open transaction, and one of a transaction that never began."""
    await write(producer, b"inside")
    plain = bytes(
        build_batch(
            [Record(value=b"outside")],
            base_timestamp=1,
            producer_id=producer.identity.producer_id,
            producer_epoch=producer.identity.epoch,
            base_sequence=1,
        )
    )
    assert await refusal(producer.produce(TOPIC, 0, plain)) is ErrorCode.INVALID_TXN_STATE
    await producer.end(commits=True)
    stranger = cluster.transactional_producer("x", 1, TIMEOUT_MS)
    stranger.identity = ProducerIdentity(producer.identity.producer_id + 1, 0)
    code = await refusal(stranger.produce(TOPIC, 0, batch(stranger, b"never begun", 0)))
    assert code is ErrorCode.INVALID_PRODUCER_ID_MAPPING
    assert await committed(cluster) == [b"inside"]


async def lies(cluster: SimCluster, producer: TransactionalProducer) -> None:
    """A count of records that is not true, and a marker from a client."""
    await producer.add([(TOPIC, 0)])
    two = bytearray(batch(producer, b"v", 0))
    two[57:61] = (2).to_bytes(4)
    write_crc(two)
    assert await refusal(producer.produce(TOPIC, 0, bytes(two))) is ErrorCode.INVALID_RECORD
    marker = bytearray(batch(producer, b"v", 0))
    marker[ATTRIBUTES_AT + 1] |= 0x20
    write_crc(marker)
    assert await refusal(producer.produce(TOPIC, 0, bytes(marker))) is ErrorCode.INVALID_RECORD
    assert await committed(cluster) == []


STORIES: tuple[Story, ...] = (
    zombie,
    past_epoch,
    ended_twice,
    too_late,
    deleted_topic,
    out_of_order,
    outside,
    lies,
)


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_bad_transactions(story: Story, version: int) -> None:
    cluster = SimCluster(7 * version)
    cluster.start()

    async def run() -> None:
        await cluster.client().create_topic(TOPIC, 1, 3)
        producer = cluster.transactional_producer("x", version, TIMEOUT_MS)
        await producer.start()
        await story(cluster, producer)

    cluster.run(run())
