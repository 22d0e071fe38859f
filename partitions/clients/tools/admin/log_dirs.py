"""Queries every broker for the replica sizes and the free space of its data directory."""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable
from typing import TypedDict

from metadata.input.partition_names import HIDDEN, not_described
from partitions.clients.kafka import Client, ClientError, by_topic, visibility
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.cluster_description import brokers
from partitions.clients.tools.admin.connecting import ask_each, failure, told
from partitions.clients.tools.admin.error_codes import code_name, type_of
from partitions.clients.tools.admin.topic_partitions import TopicAndPartition, why_unlisted
from partitions.clients.tools.errors import Denied
from partitions.clients.tools.target import step_s
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

_UNKNOWN = -1


class ReplicaSize(TypedDict):
    """A replica in a broker's data directory."""

    topic: str
    partition: int
    bytes: int
    offline: bool


class LogDirRow(TypedDict):
    """The data directory of one broker. The numbers are None if the broker has not reported
    them."""

    id: int
    address: str
    directory: str | None
    replicas: int | None
    bytes: int | None
    total_bytes: int | None
    free_bytes: int | None
    offline: int | None
    partitions: list[ReplicaSize]
    reason: str | None
    error_kind: str | None


class TopicSize(TypedDict):
    """The replicas of a topic on all brokers, and the broker that has the most of its bytes."""

    topic: str
    replicas: int
    bytes: int
    broker: int
    broker_bytes: int


async def collect(client: Client, topics: Iterable[str]) -> list[LogDirRow]:
    """Describe each broker's data directory, with its free space and its replicas' sizes, sorted by
    broker id. If `topics` is not empty, only their replicas are counted."""
    wanted, addresses = set(topics), await brokers(client)
    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), ask)
    return [row(node, addresses[node], answers[node], wanted) for node in sorted(answers)]


async def size_of(client: Client, topic: str) -> int | None:
    """Return the bytes of a topic on all brokers, or None unless every broker tells them."""
    try:
        rows = await collect(client, [topic])
    except ClientError:
        return None
    return None if any(row["reason"] for row in rows) else sum(row["bytes"] or 0 for row in rows)


async def require_all_topics_visible(client: Client, listed: Container[str]) -> None:
    """Raise Denied if there may be topics that the user may not describe, and that are therefore
    not in `listed`.

    An operation on all partitions of a broker, such as draining it, would otherwise miss those
    topics and still report success.
    """
    advice = "this needs the permission DESCRIBE on all topics"
    count = await visibility.hidden_topics(client)
    if count is None:
        raise Denied(
            "the brokers may have topics that you may not describe", f"{advice}, and on the cluster"
        )
    if count:
        raise Denied(f"the brokers have {not_described(count, 'topic')}", advice)
    # Kafka does not count them, but names those that a running broker holds.
    addresses = await client.brokers()
    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), ask)
    held = {topic for answer in answers.values() for topic, _ in sizes(answer)} - {HIDDEN}
    if unlisted := sorted(topic for topic in held if topic not in listed):
        why = await why_unlisted(client, *unlisted)
        if isinstance(why, Denied):  # others are just being created or deleted
            raise Denied(
                f"the brokers have topics that you may not describe, such as {unlisted[0]}",
                advice,
            )


def topic_sizes(rows: Iterable[LogDirRow]) -> list[TopicSize]:
    """Add up the replicas of each topic, and return the largest topic first."""
    replicas, held = Counter[str](), defaultdict[str, Counter[int]](Counter)
    for row in rows:
        for copy in row["partitions"]:
            replicas[copy["topic"]] += 1
            held[copy["topic"]][row["id"]] += copy["bytes"]
    found = [
        TopicSize(
            topic=topic,
            replicas=replicas[topic],
            bytes=by_broker.total(),
            broker=broker,
            broker_bytes=most,
        )
        for topic, by_broker in sorted(held.items())
        for broker, most in by_broker.most_common(1)
    ]
    return sorted(found, key=lambda each: -each["bytes"])


def without_copies(rows: Iterable[LogDirRow], topics: Iterable[str]) -> list[str]:
    """Return the `topics` that have no replica in any broker's data directory, as `rows` describes
    these. Return none if some broker could not report its directory."""
    rows = list(rows)
    held = {copy["topic"] for row in rows for copy in row["partitions"]}
    return [] if any(row["reason"] for row in rows) else [t for t in topics if t not in held]


async def ask(
    client: Client, address: Address, partitions: Iterable[TopicAndPartition] | None = None
) -> wire.describe_log_dirs.DescribeLogDirsResponse:
    """Send DescribeLogDirs to one broker, for `partitions` or for all. Naming the partitions keeps
    the response small."""
    request = wire.describe_log_dirs.DescribeLogDirsRequest(topics=None)
    if partitions is not None:
        request.topics = [
            wire.describe_log_dirs.DescribableLogDirTopic(topic=name, partitions=numbers)
            for name, numbers in by_topic(partitions).items()
        ]
    return await client.send(address, request)


def sizes(
    answer: wire.describe_log_dirs.DescribeLogDirsResponse | ClientError,
) -> dict[TopicAndPartition, int]:
    """Return the size in bytes of each replica in a broker's response, or nothing for an error."""
    if isinstance(answer, ClientError):
        return {}
    return {
        (topic.name, part.partition_index): part.partition_size
        for result in answer.results
        for topic in result.topics
        for part in topic.partitions
    }


def row(
    node: int,
    address: Address,
    answer: wire.describe_log_dirs.DescribeLogDirsResponse | ClientError,
    wanted: set[str],
) -> LogDirRow:
    """Convert a broker's DescribeLogDirs response, `answer`, to a row of output. If the request has
    failed, the row's field `reason` has the error."""
    if isinstance(answer, ClientError):
        return _failed_row(node, address, f"unreachable, {told(answer)}", failure(answer).kind)
    if answer.error_code or not answer.results:
        code = answer.error_code or ErrorCode.UNKNOWN_SERVER_ERROR
        return _failed_row(node, address, code_name(code), type_of(code).kind)
    results = answer.results  # a broker of Apache Kafka may have several directories
    code = next((each.error_code for each in results if each.error_code), 0)
    partitions: list[ReplicaSize] = [
        {
            "topic": topic.name,
            "partition": part.partition_index,
            "bytes": part.partition_size,
            "offline": part.offset_lag == _UNKNOWN,
        }
        for result in results
        for topic in result.topics
        if not wanted or topic.name in wanted
        for part in topic.partitions
    ]
    partitions.sort(key=lambda each: each["topic"].startswith("__"))
    return {
        "id": node,
        "address": str(address),
        "directory": ",".join(each.log_dir for each in results),
        "replicas": len(partitions),
        "bytes": sum(each["bytes"] for each in partitions),
        "total_bytes": _sum([each.total_bytes for each in results]),
        "free_bytes": _sum([each.usable_bytes for each in results]),
        "offline": sum(each["offline"] for each in partitions),
        "partitions": partitions,
        "reason": code_name(code) if code else None,
        "error_kind": type_of(code).kind if code else None,
    }


def _failed_row(node: int, address: Address, reason: str, error_kind: str) -> LogDirRow:
    return {
        "id": node,
        "address": str(address),
        "directory": None,
        "replicas": None,
        "bytes": None,
        "total_bytes": None,
        "free_bytes": None,
        "offline": None,
        "partitions": [],
        "reason": reason,
        "error_kind": error_kind,
    }


def _sum(sizes: list[int]) -> int | None:
    return None if _UNKNOWN in sizes else sum(sizes)
