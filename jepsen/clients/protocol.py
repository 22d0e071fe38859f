"""Helpers for the test clients that use quorate's own Kafka client, `partitions.clients.kafka`.

Usual client libraries retry by themselves, and hide the brokers' responses. These test clients
never retry, so the history has every response. They are coroutines, so they run over real sockets
and in simulations.
"""

from collections.abc import Container, Sequence
from typing import Final

from jepsen.clients.client import Failed, Unknown
from partitions.clients.kafka import (
    ANY,
    NO_RETRY,
    Address,
    Client,
    ClientError,
    Destination,
    FailureStage,
    Network,
)
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey

TIMEOUT_S: Final = 3.0
VERSIONS: Final = {
    ApiKey.PRODUCE: 9,
    ApiKey.FETCH: 11,
    ApiKey.METADATA: 12,
    ApiKey.FIND_COORDINATOR: 2,
    ApiKey.OFFSET_COMMIT: 7,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.CREATE_TOPICS: 5,
    ApiKey.DELETE_TOPICS: 5,
    ApiKey.CREATE_PARTITIONS: 2,
    ApiKey.DESCRIBE_CONFIGS: 4,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: 1,
    ApiKey.SHARE_GROUP_HEARTBEAT: 1,
    ApiKey.SHARE_FETCH: 2,
    ApiKey.SHARE_ACKNOWLEDGE: 2,
}
"""The test clients use exactly these versions of Kafka's APIs, so that a simulation with a given
random seed stays the same when brokers come to support newer versions."""


def new_client(
    network: Network, brokers: Sequence[Address], timeout_s: float = TIMEOUT_S
) -> Client:
    """Create a Kafka client that never retries a request, and uses the pinned API versions."""
    return Client(network, brokers, timeout_s=timeout_s, retry=NO_RETRY, versions=VERSIONS)


def name_of(error: ClientError) -> str:
    """Return the text that a history records for an error: Kafka's error name, or else the
    reason."""
    return error.code.name if error.failure is FailureStage.ERROR_CODE else error.reason


def outcome(error: ClientError, refusals: Container[int] = ()) -> Failed | Unknown:
    """Classify the error of a write as Failed (certainly no effect) or Unknown.

    A write has only failed if it was not sent, or got one of the error codes in `refusals`. The
    suite does not trust any other code to mean that nothing has happened.
    """
    is_unknown = (
        error.code not in refusals if error.failure is FailureStage.ERROR_CODE else error.unknown
    )
    return (Unknown if is_unknown else Failed)(name_of(error))


async def all_topics(
    client: Client, to: Destination = ANY, accept: Container[int] = ()
) -> Sequence[wire.metadata.MetadataResponseTopic]:
    """Return the topics that a broker knows. Raise ClientError for any error code not in
    `accept`."""
    metadata = await client.metadata(to=to)
    for code in wire.error_finder(ApiKey.METADATA)(metadata):
        if code not in accept:
            raise ClientError.of(code)
    return metadata.topics
