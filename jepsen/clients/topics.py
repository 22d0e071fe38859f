"""A client that creates, changes, deletes and lists topics through one broker, without retries."""

from contextlib import closing
from typing import Any, Final

from jepsen.clients.client import Failed
from jepsen.clients.protocol import all_topics, name_of, new_client, outcome
from partitions.clients.kafka import Address, Client, ClientError, Network, configs, topics
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.errors import ErrorCode

TIMEOUT_S: Final = 5.0
PREFIX: Final = "admin-"
RETENTION: Final = "retention.ms"
REFUSALS: Final = frozenset(
    [
        ErrorCode.TOPIC_ALREADY_EXISTS,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.INVALID_PARTITIONS,
        ErrorCode.INVALID_REPLICATION_FACTOR,
    ]
)
"""Errors that prove that a change of a topic was rejected. After any other, it may still happen."""


class TopicsClient:
    """A test client that creates, grows, configures, deletes and lists topics. An operation that
    changes a topic has the value `[name, [partition count, retention.ms]]`, or `[name, None]` for a
    deletion."""

    def __init__(self, network: Network, broker: Address, replicas: int, prefix: str = "") -> None:
        """`prefix` is put before each topic name on the brokers, and does not appear in the
        history."""
        self._prefix = prefix
        self._network = network
        self._broker = broker
        self._replicas = replicas

    async def invoke(self, f: str, value: Any) -> Any:
        with closing(new_client(self._network, [self._broker], TIMEOUT_S)) as client:
            try:
                if f == "look":
                    return await self._look(client)
                await self._change(client, f, self._prefix + value[0], *(value[1] or (0, 0)))
            except ClientError as error:
                raise (
                    Failed(name_of(error)) if f == "look" else outcome(error, REFUSALS)
                ) from error
        return value

    async def _change(self, client: Client, f: str, name: str, count: int, retention: int) -> None:
        setting = {RETENTION: str(retention)}
        if f == "create":
            await topics.create(client, name, count, self._replicas, setting)
        elif f == "delete":
            await topics.delete(client, name)
        elif f == "grow":
            await topics.grow(client, name, count)
        else:
            await configs.alter(client, ConfigOwnerType.TOPIC, {name: setting})

    async def _look(self, client: Client) -> dict[str, list[int]]:
        """Return `[partition count, retention.ms]` for each of the workload's topics that the
        broker knows."""
        counts = {t.name or "": len(t.partitions) for t in await all_topics(client, self._broker)}
        names = [name for name in counts if name.startswith(self._prefix + PREFIX)]
        found = await configs.describe(
            client, ConfigOwnerType.TOPIC, names, [RETENTION], self._broker
        )
        return {
            name.removeprefix(self._prefix): [counts[name], int(own[RETENTION].value or "")]
            for name, own in found.items()
        }

    async def close(self) -> None:
        """Do nothing, since each operation opens and closes its own connection."""
