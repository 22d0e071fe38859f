"""Finds the topic of a cluster's schema registry, which may have any name.

Brokers of quorate have the name as a setting. Kafka's brokers do not, and a registry can be started
with another topic than the setting names. In those cases the topic is recognized by its first
record.
"""

from contextlib import suppress
from typing import Final

from msgspec import MsgspecError

from partitions.clients.copy.model import JOURNAL, SCHEMAS, pages
from partitions.clients.kafka import (
    ALL_ERRORS,
    Client,
    ClientError,
    TopicPartition,
    configs,
    offsets,
    records,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import iter_records, split_batches, whole
from partitions.protocol.schemas.records import decode_key

SETTING: Final = "schema.registry.topic"
_POLICY: Final = "cleanup.policy"
_KEY_TYPES: Final = ("SCHEMA", "CONFIG", "MODE", "NOOP", "CONTEXT", "DELETE_SUBJECT")


def holds_schemas(batches: bytes | memoryview) -> bool:
    """Return whether the first record of these batches has the key format of a schema registry."""
    with suppress(KafkaError, MsgspecError, ValueError, RecursionError):
        for _, batch in split_batches(batches):
            for record in iter_records(batch, errors="replace"):
                return decode_key(record.key or b"").keytype in _KEY_TYPES
    return False


class RegistryFinder:
    """Finds the schema registry's topic in one cluster, and caches the verdict on each topic that
    it inspects."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._holds_schemas: dict[tuple[str, bytes], bool] = {}

    async def name(self, metadata: wire.metadata.MetadataResponse) -> str:
        """Return the name of the schema registry's topic. If the cluster has none, return the name
        that its brokers expect."""
        # The broker that is asked describes only itself.
        nodes = [str(broker.node_id) for broker in metadata.brokers]
        brokers = await configs.describe(
            self._client, ConfigOwnerType.BROKER, nodes, [SETTING], accept=ALL_ERRORS
        )
        values = [own[SETTING].value for own in brokers.values() if SETTING in own]
        expected = next(filter(None, values), SCHEMAS)
        candidates = {
            topic.name: topic.topic_id
            for topic in metadata.topics
            if topic.name and topic.name != JOURNAL
            if len(topic.partitions) == 1 and not topic.is_internal
        }
        if expected in candidates or expected != SCHEMAS:
            return expected
        known = self._holds_schemas
        self._holds_schemas = {key: known[key] for key in candidates.items() if key in known}
        for some in pages([key for key in candidates.items() if key not in known]):
            await self._look_into(dict(some))
        return min(
            [key[0] for key, holds in self._holds_schemas.items() if holds], default=expected
        )

    async def _look_into(self, ids: dict[str, bytes]) -> None:
        """Inspect the topics, and cache whether each holds schemas. A compacted topic that is empty
        or unreadable is inspected again next time."""
        client, compacted = self._client, []
        found = await configs.describe(
            client, ConfigOwnerType.TOPIC, ids, [_POLICY], accept=ALL_ERRORS
        )
        for name, own in found.items():
            if own and own[_POLICY].value == "compact":
                compacted.append(TopicPartition(name, 0))
            elif own:
                self._holds_schemas[name, ids[name]] = False
        starts = await offsets.list_offsets(client, dict.fromkeys(compacted, offsets.EARLIEST))
        fetches = {
            partition: records.fetch(client, partition, start.offset, max_bytes=16 * 1024)
            for partition, start in starts.items()
            if not isinstance(start, ClientError)
        }
        for (name, _), fetched in (await client.gather(fetches)).items():
            if not isinstance(fetched, ClientError) and fetched.records:
                self._holds_schemas[name, ids[name]] = holds_schemas(whole(fetched.records))


async def name_in_target(client: Client, name_in_source: str) -> str:
    """Return the name of the topic in which the target cluster's registry looks for schemas.

    A target that has no registry, and no name configured for one, adopts the source's name.
    """
    metadata = await client.metadata()
    name = await RegistryFinder(client).name(metadata)
    is_its_own = name != SCHEMAS or any(topic.name == name for topic in metadata.topics)
    return name if is_its_own else name_in_source
