"""Creates the registry's topic, or checks that an existing one keeps its records."""

from typing import Final

from metadata.input.text import hint
from partitions.clients.kafka import ANY, Client, ClientError, configs, topics
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

DEFAULT: Final = "_schemas"
REPLICAS: Final = 3
CONFIGS: Final = {"cleanup.policy": "compact", "max.message.bytes": str(8 * 1024 * 1024)}
"""The registry creates its topic with these settings. The largest schema has 1 MiB, and grows when
it is escaped as a JSON string."""


async def prepare(client: Client, topic: str, replicas: int | None = None) -> float:
    """Create or validate the registry's topic, and return for how many seconds it keeps tombstones.

    A new topic has `replicas`; by default three, or one on each broker of a smaller cluster. Raises
    RegistryRefusal or ClientError.
    """
    (found,) = (await client.metadata([topic])).topics
    if found.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        factor = replicas or min(REPLICAS, await _brokers(client))
        await topics.create(
            client, topic, 1, factor, CONFIGS, exist_ok=True, or_minimum=not replicas
        )
    elif found.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise ClientError.of(
            found.error_code, f"this user may not use the topic {topic}: it needs READ"
        )
    elif len(found.partitions) > 1:
        text = f"the topic {topic} has {len(found.partitions)} partitions, but must have one"
        raise RegistryRefusal(Code.STORE_ERROR, text)
    keys = ["cleanup.policy", "delete.retention.ms"]
    settings = (await configs.describe(client, configs.ConfigOwnerType.TOPIC, [topic], keys))[topic]
    if (policy := settings["cleanup.policy"].value) != "compact":
        command = hint("quorate topic alter", topic, options="--config cleanup.policy=compact")
        text = f"the topic {topic} has cleanup.policy={policy}, so it would lose schemas"
        raise RegistryRefusal(Code.STORE_ERROR, f"{text}. Change that: {command}")
    return int(settings["delete.retention.ms"].value or 0) / 1000


async def _brokers(client: Client) -> int:
    """Count the brokers, including those that are down, since the replication factor is
    permanent."""
    request = wire.describe_cluster.DescribeClusterRequest(include_fenced_brokers=True)
    return len((await client.request(ANY, request)).brokers)
