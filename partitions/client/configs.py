"""The settings of topics, brokers and groups."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Final

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import ANY, CONTROLLER, Destination

_SET: Final = 0
_DELETE: Final = 1


class ResourceType(IntEnum):
    """What has settings."""

    TOPIC = 2
    BROKER = 4
    GROUP = 32


async def describe(
    client: Client,
    kind: ResourceType,
    names: Iterable[str],
    keys: Sequence[str] | None = None,
    to: Destination = ANY,
) -> dict[str, dict[str, wire.describe_configs.DescribeConfigsResourceResult]]:
    """These settings, or all, by resource and key. A broker only describes its own."""
    resources = [
        wire.describe_configs.DescribeConfigsResource(
            resource_type=kind, resource_name=name, configuration_keys=keys
        )
        for name in names
    ]
    request = wire.describe_configs.DescribeConfigsRequest(resources=resources)
    return {
        result.resource_name: {each.name: each for each in result.configs}
        for result in (await client.request(to, request)).results
    }


async def alter(
    client: Client,
    kind: ResourceType,
    changes: Mapping[str, Mapping[str, str | None]],
    to: Destination = CONTROLLER,
) -> None:
    """Set values, by resource and key. None goes back to the default."""
    resources = [
        wire.incremental_alter_configs.AlterConfigsResource(
            resource_type=kind,
            resource_name=name,
            configs=[
                wire.incremental_alter_configs.AlterableConfig(
                    name=key, config_operation=_DELETE if value is None else _SET, value=value
                )
                for key, value in values.items()
            ],
        )
        for name, values in changes.items()
    ]
    request = wire.incremental_alter_configs.IncrementalAlterConfigsRequest(resources=resources)
    await client.request(to, request, idempotent=True)
