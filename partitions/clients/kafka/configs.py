"""Describes and alters the settings of topics, brokers and groups."""

from collections.abc import Container, Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Final

from partitions.clients.kafka import batches
from partitions.clients.kafka.client import ALL_ERRORS, Client
from partitions.clients.kafka.errors import DENIED_ON, ClientError
from partitions.clients.kafka.routing import ANY, CONTROLLER, Destination
from partitions.protocol import wire

_DEFAULT: Final = 5
"""The `config_source` of a setting that nobody has set."""
_RESOURCES_AT_ONCE: Final = 50
"""A broker describes all resources of a request in one step of its event loop."""


class ConfigOwnerType(IntEnum):
    """Lists the resource types of DescribeConfigs and IncrementalAlterConfigs."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    GROUP = 32


class AlterConfigOperation(IntEnum):
    """Lists the operations of IncrementalAlterConfigs. APPEND and SUBTRACT apply to list values."""

    SET = 0
    UNSET = 1
    APPEND = 2
    SUBTRACT = 3


async def describe(
    client: Client,
    kind: ConfigOwnerType,
    names: Iterable[str],
    keys: Sequence[str] | None = None,
    to: Destination = ANY,
    accept: Container[int] = (),
    *,
    in_detail: bool = False,
    wait_s: float = 0,
) -> dict[str, dict[str, wire.describe_configs.DescribeConfigsResourceResult]]:
    """Return the settings in `keys`, or all for None, by resource name and key.

    A broker only describes its own broker settings. `in_detail` adds synonyms and documentation.
    `wait_s` is extra time for the response.
    """
    request = _request(kind, names, keys, in_detail=in_detail)
    return {
        result.resource_name: {each.name: each for each in result.configs}
        for result in (await client.request(to, request, accept=accept, wait_s=wait_s)).results
    }


async def readable(
    client: Client, kind: ConfigOwnerType, names: Iterable[str], keys: Sequence[str] | None = None
) -> dict[str, dict[str, wire.describe_configs.DescribeConfigsResourceResult]]:
    """Return the settings as `describe` does, but leave out the resources on which the user lacks
    DESCRIBE_CONFIGS. One with another error, such as a deleted topic, has no settings."""
    request = _request(kind, names, keys)
    return {
        result.resource_name: {each.name: each for each in result.configs}
        for result in (await client.request(ANY, request, accept=ALL_ERRORS)).results
        if result.error_code not in DENIED_ON
    }


async def given_to_each(
    client: Client, kind: ConfigOwnerType, names: Iterable[str]
) -> dict[str, Sequence[wire.describe_configs.DescribeConfigsResourceResult] | ClientError]:
    """Return the settings that are not defaults of many topics or groups, or each one's error."""

    async def ask(
        some: list[str],
    ) -> dict[str, Sequence[wire.describe_configs.DescribeConfigsResourceResult] | ClientError]:
        request = _request(kind, some, None)
        return {
            each.resource_name: (
                ClientError.of(each.error_code, each.error_message, api=request.API_KEY)
                if each.error_code
                else [x for x in each.configs if x.config_source != _DEFAULT]
            )
            for each in (await client.send(ANY, request)).results
        }

    return await batches.send(client, names, ask, idempotent=True, size=_RESOURCES_AT_ONCE)


def _request(
    kind: ConfigOwnerType,
    names: Iterable[str],
    keys: Sequence[str] | None,
    *,
    in_detail: bool = False,
) -> wire.describe_configs.DescribeConfigsRequest:
    resources = [
        wire.describe_configs.DescribeConfigsResource(
            resource_type=kind, resource_name=name, configuration_keys=keys
        )
        for name in names
    ]
    return wire.describe_configs.DescribeConfigsRequest(
        resources=resources, include_synonyms=in_detail, include_documentation=in_detail
    )


async def alter(
    client: Client,
    kind: ConfigOwnerType,
    changes: Mapping[str, Mapping[str, str | None]],
    to: Destination = CONTROLLER,
) -> None:
    """Set the values of settings, given by resource name and key. None restores the default."""
    edits = {
        name: [
            (k, AlterConfigOperation.UNSET if v is None else AlterConfigOperation.SET, v)
            for k, v in values.items()
        ]
        for name, values in changes.items()
    }
    await edit(client, kind, edits, to)


async def edit(
    client: Client,
    kind: ConfigOwnerType,
    edits: Mapping[str, Iterable[tuple[str, AlterConfigOperation, str | None]]],
    to: Destination = CONTROLLER,
    *,
    validate_only: bool = False,
) -> None:
    """Apply (key, operation, value) edits to the settings of resources, with
    IncrementalAlterConfigs."""
    resources = [
        wire.incremental_alter_configs.AlterConfigsResource(
            resource_type=kind,
            resource_name=name,
            configs=[
                wire.incremental_alter_configs.AlterableConfig(
                    name=key, config_operation=operation, value=value
                )
                for key, operation, value in own
            ],
        )
        for name, own in edits.items()
    ]
    request = wire.incremental_alter_configs.IncrementalAlterConfigsRequest(
        resources=resources, validate_only=validate_only
    )
    await client.request(to, request, idempotent=True)
