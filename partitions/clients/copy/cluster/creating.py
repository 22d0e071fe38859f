"""Creates the copies of topics in a target cluster, many in each request."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from partitions.clients.copy.cluster.describing import hidden
from partitions.clients.copy.model import SourceTopic
from partitions.clients.kafka import CONTROLLER, Client, ClientError, batches
from partitions.clients.kafka.errors import UNDECIDED
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.thresholds import threshold

LISTING_S: Final = 10.0
TOPICS_MAX = threshold(100, tiny=(2,))
PARTITIONS_MAX: Final = 500
"""A request creates at most this many partitions, unless one topic has more, because all must be
ready within one timeout."""


class TopicToCreate(NamedTuple):
    """The copy to create of a source's topic."""

    source: SourceTopic
    replication_factor: int
    settings: Mapping[str, str]


def in_batches(topics: Iterable[TopicToCreate]) -> Iterator[list[TopicToCreate]]:
    """Split the topics into lists that each fit one request."""
    batch: list[TopicToCreate] = []
    partitions = 0
    for topic in topics:
        size = len(topic.source.partitions)
        if batch and (len(batch) == TOPICS_MAX or partitions + size > PARTITIONS_MAX):
            yield batch
            batch, partitions = [], 0
        batch.append(topic)
        partitions += size
    if batch:
        yield batch


async def create(
    client: Client, topics: Sequence[TopicToCreate], *, validate_only: bool
) -> dict[str, ClientError]:
    """Create the topics that do not exist, and return the error of each refused one by name.

    A transient error or an unknown outcome is raised once a whole timeout has brought no further
    topic. Under a quota for creations, a batch may need several timeouts.
    """
    left = {topic.source.name: _creatable(topic) for topic in topics}

    async def ask(names: list[str]) -> dict[str, ClientError | None]:
        request = wire.create_topics.CreateTopicsRequest(
            topics=[left[name] for name in names],
            timeout=client.broker_timeout_ms,
            validate_only=validate_only,
        )
        response = await client.send(CONTROLLER, request, idempotent=True)
        return {each.name: _error(each) for each in response.topics}

    refused = {}
    while left:
        answers = await batches.send(client, list(left), ask, idempotent=True)
        transient = []
        for name, error in answers.items():
            if error is not None and (error.retriable or error.unknown):
                transient.append(error)
                continue
            del left[name]
            if error is not None:
                refused[name] = error
        if len(transient) == len(answers):
            raise transient[0]
    return refused


async def once_listed[T](
    client: Client, created: set[str], read: Callable[[], Awaitable[dict[str, T]]]
) -> dict[str, T]:
    """Return the topics from `read`, and repeat it for up to LISTING_S while it lacks a `created`
    one. A busy broker may learn of the last topics of a batch only after the response."""
    present = await read()
    give_up_s = client.network.now_s() + LISTING_S
    awaited = created - {*await hidden(client, created - present.keys())}
    while not awaited <= present.keys() and client.network.now_s() < give_up_s:
        await client.network.sleep(client.retry.backoff_s)
        present = await read()
    return present


def _creatable(topic: TopicToCreate) -> wire.create_topics.CreatableTopic:
    schema = wire.create_topics
    return schema.CreatableTopic(
        name=topic.source.name,
        num_partitions=len(topic.source.partitions),
        replication_factor=topic.replication_factor,
        configs=[schema.CreatableTopicConfig(name=k, value=v) for k, v in topic.settings.items()],
    )


def _error(result: wire.create_topics.CreatableTopicResult) -> ClientError | None:
    code = result.error_code
    if not code or code == ErrorCode.TOPIC_ALREADY_EXISTS:
        return None
    error = ClientError.of(code, result.error_message, api=wire.ApiKey.CREATE_TOPICS)
    error.unknown = error.code in UNDECIDED
    return error
