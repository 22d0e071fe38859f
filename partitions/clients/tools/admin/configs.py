"""Describes and changes settings of a running cluster."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from partitions.clients.kafka import ANY, Address, Client, ClientError, Destination, configs
from partitions.clients.kafka.configs import AlterConfigOperation, ConfigOwnerType
from partitions.clients.tools.admin.cluster_description import brokers
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.errors import Failed, NotFound
from partitions.clients.tools.notices import note
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from metadata.cluster.settings.definition import ConfigDef

TOPIC, BROKER, GROUP = ConfigOwnerType.TOPIC, ConfigOwnerType.BROKER, ConfigOwnerType.GROUP

SOURCES = {1: "topic", 2: "broker", 3: "cluster", 4: "file", 5: "default", 8: "group"}
"""The name that commands print for each `config_source` of DescribeConfigs."""
TYPES = {
    1: "boolean",
    2: "string",
    3: "int",
    4: "short",
    5: "long",
    6: "double",
    7: "list",
    8: "class",
    9: "password",
}


class ConfigOwner(NamedTuple):
    """Names what a group of settings belongs to: a topic, a group, one broker, or all brokers (an
    empty name). Kafka calls this a config resource."""

    kind: ConfigOwnerType
    name: str

    def __str__(self) -> str:
        if self.kind == TOPIC:
            return f"topic {self.name}"
        if self.kind == GROUP:
            return f"group {self.name}"
        return f"broker {self.name}" if self.name else "the cluster"

    @property
    def is_one_broker(self) -> bool:
        """Return whether these are the settings of one particular broker. Only that broker can
        describe the settings that come from its configuration file."""
        return self.kind == BROKER and bool(self.name)


ALL_BROKERS = ConfigOwner(BROKER, "")


class SettingChange(NamedTuple):
    """One setting to change; `operation` is set, unset, append or subtract."""

    operation: str
    name: str
    value: str | None = None


class SettingValue(TypedDict):
    """The value of a setting, and where it was set. A secret's value is None."""

    name: str
    value: str | None
    source: str


class SettingRow(SettingValue):
    """A setting with its effective value, as `quorate config list` prints it."""

    type: str
    read_only: bool
    given: list[SettingValue]
    """Kafka's synonyms: the values from all sources, in order of precedence."""
    documentation: str | None


def _definition(kind: ConfigOwnerType, name: str) -> ConfigDef | None:
    from metadata.cluster.settings import table
    from metadata.cluster.settings.errors import InvalidConfig

    look_up = {TOPIC: table.topic_definition, GROUP: table.group_definition}
    try:
        return look_up.get(kind, table.broker_definition)(name)
    except InvalidConfig:
        return None


def plain_value(kind: ConfigOwnerType, name: str, text: str) -> str:
    """Convert a value with a unit to the plain number that brokers accept. Unknown names and ranges
    are left for the brokers to validate."""
    from metadata.cluster.settings.errors import InvalidConfig

    definition = _definition(kind, name)
    try:
        return definition.plain(text, name) if definition else text
    except InvalidConfig as error:
        raise Failed(error.message) from error


async def without_effect(client: Client, kind: ConfigOwnerType, names: Iterable[str]) -> set[str]:
    """Return those of the settings that the cluster accepts, but ignores."""
    found = {name for name in names if (each := _definition(kind, name)) and each.why_no_effect}
    return found if found and await _is_quorate(client) else set()


async def warn_of_effects(client: Client, kind: ConfigOwnerType, values: Mapping[str, str]) -> None:
    """Warn of the values that the cluster has accepted, but that do less than in Kafka."""
    warnings = [said for name, text in values.items() if (said := _warning(kind, name, text))]
    if warnings and await _is_quorate(client):
        for warning in warnings:
            note(f"quorate: warning: {warning}")


def _warning(kind: ConfigOwnerType, name: str, text: str) -> str:
    from metadata.cluster.settings.errors import InvalidConfig

    definition = _definition(kind, name)
    try:
        return definition.warning(text, name) if definition else ""
    except InvalidConfig:  # Apache Kafka accepts more than quorate.
        return ""


async def _is_quorate(client: Client) -> bool:
    """Return False for Apache Kafka, where all its settings work, and if no broker responds."""
    try:
        await client.version(ANY, wire.ApiKey.DESCRIBE_HEALTH)
    except ClientError:
        return False
    return True


async def describe(client: Client, owner: ConfigOwner) -> list[SettingRow]:
    """Return every setting of `owner` (a topic, a group, a broker or all brokers) with its value,
    source, type, documentation and synonyms."""
    with doing(f"describing {owner}", takes="a broker that serves clients"):
        to = await _address(client, owner) if owner.is_one_broker else ANY
        found = await configs.describe(client, owner.kind, [owner.name], to=to, in_detail=True)
    return [_row(entry) for _, entry in sorted(found.get(owner.name, {}).items())]


async def given(
    client: Client, kind: ConfigOwnerType, names: Iterable[str], to: Destination
) -> dict[str, list[SettingValue]]:
    """Return the non-default settings of each topic, group or broker in `names`, by name.

    Secret values are None. A topic that was deleted in the meantime has no settings.
    """
    gone = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
    return {
        name: [
            {"name": row["name"], "value": row["value"], "source": row["source"]}
            for row in map(_row, entries.values())
            if row["source"] != "default"
        ]
        for name, entries in (await configs.describe(client, kind, names, None, to, gone)).items()
    }


async def alter(
    client: Client,
    owner: ConfigOwner,
    changes: Sequence[SettingChange],
    *,
    validate_only: bool = False,
) -> None:
    """Apply all the changes or none. On a refusal, raise Failed with the setting and the reason."""
    edits = {
        owner.name: [(c.name, AlterConfigOperation[c.operation.upper()], c.value) for c in changes]
    }
    with doing(f"changing {owner}"):
        try:
            await configs.edit(client, owner.kind, edits, validate_only=validate_only)
        except ClientError as error:
            if error.code is not ErrorCode.INVALID_REQUEST or not owner.is_one_broker:
                raise
            # There is no such broker; or it is one of Apache Kafka, which checks its own settings.
            to = await _address(client, owner)
            await configs.edit(client, owner.kind, edits, to, validate_only=validate_only)
    for change in changes:
        if change.name == "min.replication.factor" and (change.value or "").isdecimal():
            await _warn_of_minimum(client, int(change.value or ""))


async def _warn_of_minimum(client: Client, minimum: int) -> None:
    with suppress(ClientError):  # The change has been made.
        if (count := len(await brokers(client))) < minimum:
            note(
                f"quorate: warning: min.replication.factor={minimum} exceeds the number of "
                f"brokers ({count}), so no topic can be created until more have joined"
            )


def _row(entry: wire.describe_configs.DescribeConfigsResourceResult) -> SettingRow:
    return {
        "name": entry.name,
        "value": entry.value,
        "source": SOURCES.get(entry.config_source, str(entry.config_source)),
        "type": TYPES.get(entry.config_type, "unknown"),
        "read_only": entry.read_only,
        "given": [
            {"name": s.name, "value": s.value, "source": SOURCES.get(s.source, str(s.source))}
            for s in entry.synonyms
        ],
        "documentation": entry.documentation,
    }


def no_broker(broker: int, there: Iterable[int]) -> Failed:
    """Build the error for an unknown broker id. `there` has the ids that exist."""
    ids = ", ".join(map(str, sorted(there)))
    return NotFound(f"there is no broker {broker}; the brokers of this cluster are {ids}")


async def _address(client: Client, broker: ConfigOwner) -> Address:
    found = await brokers(client)
    if int(broker.name) not in found:
        raise no_broker(int(broker.name), found)
    return found[int(broker.name)]
