"""Something for every page to show, made with a client of simulated or of real brokers."""

from cli.commands.queue.main import _create as create_queue
from cli.servers.console.records.sending import send
from partitions.clients.kafka import (
    Client,
    CoordinatorDestination,
    KeyType,
    TopicPartition,
    records,
)
from partitions.clients.kafka.groups.share_consumer import REJECT, ShareConsumer
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from tests.kits.cli.simulated_groups import encode_assignment

MARKUP = "<img src=x id=evil>\"'&amp;{{7*7}}</textarea></pre><script>evil=1</script>"
QUEUE = {
    "errors.deadletterqueue.copy.record.enable": "true",
    "share.auto.offset.reset": "earliest",
}


async def write(client: Client, topic: str, *values: bytes | Record, partition: int = 0) -> None:
    some = [each if isinstance(each, Record) else Record(value=each) for each in values]
    await send(client, TopicPartition(topic, partition), some)


async def join(client: Client, group: str, assigned: dict[str, list[int]], instance=None) -> None:
    """A classic member that stays for ten minutes."""
    layout = wire.consumer_protocol_subscription.ConsumerProtocolSubscription
    metadata = bytes(2) + wire.encode_data(layout(topics=list(assigned)), 0)
    request = wire.join_group.JoinGroupRequest(
        group_id=group,
        group_instance_id=instance,
        session_timeout=600_000,
        rebalance_timeout=1000,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=metadata)],
    )
    version = 5 if instance else 3
    joined = await client.request(
        CoordinatorDestination(group), request, version=version, idempotent=True
    )
    own = wire.sync_group.SyncGroupRequestAssignment(
        member_id=joined.member_id, assignment=encode_assignment(assigned)
    )
    names = {"member_id": joined.member_id, "generation_id": joined.generation_id}
    sync = wire.sync_group.SyncGroupRequest(group_id=group, **names, assignments=[own])
    await client.request(CoordinatorDestination(group), sync, version=2, idempotent=True)


async def begin_transaction(client: Client, name: str, topic: str, value: bytes = b"open") -> None:
    """It has one record in partition 0."""
    to = CoordinatorDestination(name, KeyType.TRANSACTION)
    request = wire.init_producer_id.InitProducerIdRequest(
        transactional_id=name, transaction_timeout=600_000
    )
    made = await client.request(to, request, version=4, idempotent=True)
    schema = wire.add_partitions_to_txn
    adding = schema.AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=name,
        v3_and_below_producer_id=made.producer_id,
        v3_and_below_producer_epoch=made.producer_epoch,
        v3_and_below_topics=[schema.AddPartitionsToTxnTopic(name=topic, partitions=[0])],
    )
    await client.request(to, adding, version=3, idempotent=True)
    batch = build_batch(
        [Record(value=value)],
        base_timestamp=client.network.wall_ms(),
        producer_id=made.producer_id,
        producer_epoch=made.producer_epoch,
        base_sequence=0,
        transactional=True,
    )
    place = TopicPartition(topic, 0)
    await records.produce(client, place, bytes(batch), transactional_id=name, idempotent=True)


async def empty_queue(client: Client, name: str) -> None:
    settings = QUEUE | {"errors.deadletterqueue.topic.name": f"dlq.{name}"}
    await create_queue(client, name, 1, settings, False)


async def busy_queue(client: Client, name: str, first: Record) -> ShareConsumer:
    """Of four messages, `first` is a dead letter, and the worker has locked the next."""
    await empty_queue(client, name)
    for message in (first, b"1", b"2", b"3"):
        await write(client, name, message)
    worker = ShareConsumer(client, name, "worker", name, lambda error: None)

    async def take():
        while not (found := await worker.fetch(1, 0.1)):
            pass
        return found[0]

    assert await worker.acknowledge(await take(), REJECT) is None
    await take()
    while not (
        await records.fetch(client, TopicPartition(f"dlq.{name}", 0), 0, wait_ms=500)
    ).records:
        pass
    return worker
