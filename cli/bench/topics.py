"""Provide the topic that `quorate bench` writes to: a temporary topic, or one that the user named,
which is never deleted."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from cli.bench.plan import BenchPlan
from cli.terminal.output import note
from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError, LeaderDestination, TopicPartition, topics
from partitions.clients.kafka.offsets import list_offsets
from partitions.clients.kafka.routing import why_no_leader
from partitions.clients.tools.admin.connecting import complete, doing, failure, told
from partitions.clients.tools.admin.topic_partitions import no_topic
from partitions.clients.tools.errors import Denied
from partitions.protocol.errors import ErrorCode

PREFIX: Final = "quorate-bench-"
REPLICAS: Final = 3


class BenchTopic(NamedTuple):
    """The benchmark's topic, with the partitions and replicas that the cluster reports."""

    name: str
    partitions: int
    replicas: int


@contextmanager
def topic_for(client: Client, plan: BenchPlan) -> Iterator[BenchTopic]:
    """Yield the plan's topic, or create a temporary one that is deleted after the block."""
    if plan.topic is not None:
        yield complete(_described(client, plan.topic, is_new=False))
        return
    name = PREFIX + secrets.token_hex(6)
    replicas = plan.replication_factor or min(REPLICAS, len(complete(client.brokers())))
    may_exist = True
    try:
        with doing(f"creating topic {name}"):
            try:
                sizes, is_default = (plan.partitions, replicas), not plan.replication_factor
                complete(topics.create(client, name, *sizes, plan.configs, or_minimum=is_default))
            except ClientError as error:
                # If the outcome is unknown, the topic may have been created and must be deleted.
                may_exist = error.unknown
                if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    advice = f"allow topics that begin with {PREFIX}, or give --topic and --write"
                    raise Denied(f"creating topic {name}: {told(error)}", advice) from None
                raise
        yield complete(_described(client, name, is_new=True))
    finally:
        if may_exist:
            _delete(client, name)


def _delete(client: Client, name: str) -> None:
    try:
        with doing(f"deleting topic {name}"):
            complete(topics.delete(client, name, missing_ok=True))
    except BaseException:  # also a further Ctrl-C
        command = hint("quorate topic delete", name)
        note(f"quorate: the topic may be left; delete it with {command}")
        raise


async def _described(client: Client, name: str, *, is_new: bool) -> BenchTopic:
    async def attempt() -> BenchTopic:
        metadata = await client.metadata([name])
        for topic in metadata.topics:
            if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                if not is_new:
                    raise no_topic(name)
                raise ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, f"{name} is not known yet")
            if topic.partitions and not topic.error_code:
                return BenchTopic(
                    name, len(topic.partitions), len(topic.partitions[0].replica_nodes)
                )
        raise why_no_leader(metadata, LeaderDestination(name, 0))

    return await client.retrying(attempt)


async def offsets(client: Client, topic: BenchTopic, time: int) -> dict[int, int]:
    """Return each partition's offset for `time`, which is EARLIEST or LATEST."""

    async def attempt() -> dict[int, int]:
        times = {TopicPartition(topic.name, number): time for number in range(topic.partitions)}
        found = {}
        for topic_partition, each in (await list_offsets(client, times)).items():
            if not isinstance(each, ClientError):
                found[topic_partition.partition] = each.offset
            elif each.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # its leader learns it later
                raise ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, each.reason)
            else:
                raise failure(each, f"asking for the offsets of {topic.name}")
        return found

    return await client.retrying(attempt)
