"""Requests the cluster's brokers, topics and feature level from one broker, and raises the
level."""

from typing import NamedTuple

from metadata.cluster.feature_levels import LEVEL_FEATURE, LEVEL_MAX
from partitions.clients.kafka import ANY, CONTROLLER, Address, Client, Destination
from partitions.clients.tools.admin.connecting import ask_each, silent
from partitions.clients.tools.errors import ClusterUnavailable, Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

UPDATE_TIMEOUT_MS = 30_000
FEATURES_VERSIONS = range(3, 4)
"""The feature levels are requested with this version of ApiVersions, the first that has them."""


async def metadata(client: Client, to: Destination = ANY) -> wire.metadata.MetadataResponse:
    """Request Metadata for the running brokers and all topics.

    If the response names a partition's leader without a leader epoch, the responding broker has
    only guessed that leader. Such a partition is returned as leaderless.
    """
    response = await client.metadata(None, to)
    parts = [part for topic in response.topics for part in topic.partitions]
    guessed = [part for part in parts if part.leader_epoch < 0 <= part.leader_id]
    for part in guessed:
        part.leader_id, part.error_code = -1, ErrorCode.LEADER_NOT_AVAILABLE.value
    if guessed:
        up = await running(client, to) | {part.leader_id for part in parts}
        response.brokers = [broker for broker in response.brokers if broker.node_id in up]
    return response


async def running(client: Client, to: Destination = ANY) -> frozenset[int]:
    """Return the ids of the running brokers."""
    return frozenset([broker.node_id for broker in (await client.metadata([], to)).brokers])


async def describe(
    client: Client, to: Destination = ANY
) -> wire.describe_cluster.DescribeClusterResponse:
    """Request DescribeCluster for all registered brokers, including fenced ones."""
    request = wire.describe_cluster.DescribeClusterRequest(include_fenced_brokers=True)
    return await client.request(to, request)


async def brokers(client: Client, to: Destination = ANY) -> dict[int, Address]:
    """Return the addresses of all registered brokers, running or not, by node id."""
    found = (await describe(client, to)).brokers
    return {each.broker_id: Address(each.host, each.port) for each in found}


class Levels(NamedTuple):
    """Holds the cluster's feature level, and the highest one that the queried broker supports. Like
    Kafka's `metadata.version`, the level says which formats the cluster may write."""

    present: int
    highest: int


async def levels(client: Client, to: Destination = ANY) -> Levels | None:
    """Return the cluster's feature level and the highest that the broker supports. Return None if
    the broker has no feature levels, because it runs the first release or is not quorate."""
    request = wire.api_versions.ApiVersionsRequest(
        client_software_name="quorate-cli", client_software_version="1"
    )
    response = await client.request(to, request, version=FEATURES_VERSIONS)
    present = {each.name: each.max_version_level for each in response.finalized_features}
    highest = {each.name: each.max_version for each in response.supported_features}
    if LEVEL_FEATURE not in present or LEVEL_FEATURE not in highest:
        return None
    return Levels(present[LEVEL_FEATURE], highest[LEVEL_FEATURE])


async def _highest_of_all(client: Client) -> Levels:
    """Return the cluster's current feature level (like Kafka's `metadata.version`), and the highest
    that any broker supports.

    Fail if the two are equal and some broker does not respond, because that broker might support a
    higher level.
    """
    found = await levels(client)
    if found is None:
        raise Failed(
            f"{await client.locate(ANY)}: this broker runs an earlier release: upgrade all brokers "
            "first"
        )
    addresses = await brokers(client)
    answers = await ask_each(client, addresses, client.timeout_s, levels)
    known = [found, *(each for each in answers.values() if isinstance(each, Levels))]
    found = Levels(max(each.present for each in known), max(each.highest for each in known))
    if found.present == found.highest < LEVEL_MAX and (unknown := silent(addresses, answers)):
        raise ClusterUnavailable(
            f"the brokers that respond support no feature level above the cluster's, "
            f"{found.present}, but the release of another one is unknown: {unknown[0].reason}"
        )
    return found


async def raise_level(client: Client, *, validate_only: bool) -> Levels:
    """Raise the cluster's feature level (like Kafka's `metadata.version`) to the highest that any
    broker supports. Return the former level and that highest one."""
    found = await _highest_of_all(client)
    update = wire.update_features.FeatureUpdateKey(
        feature=LEVEL_FEATURE, max_version_level=found.highest
    )
    request = wire.update_features.UpdateFeaturesRequest(
        timeout=UPDATE_TIMEOUT_MS, feature_updates=[update], validate_only=validate_only
    )
    await client.request(CONTROLLER, request, version=range(1, 3), idempotent=True)
    return found
