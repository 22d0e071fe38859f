"""Describes and changes settings of a running cluster.

librdkafka cannot address "all brokers" and does not request documentation, so these requests use
plain connections.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, TypeVar

from cli.exits import CommandFailed, ExitCode
from cli.kafka.clients import WHY_SILENT
from cli.kafka.cluster_description import brokers
from cli.kafka.connection import NoAnswer, Unavailable, attempt, refused
from cli.kafka.error_codes import code_name
from cli.shared_options import Address, Target
from cli.terminal.progress import accepts, waiting
from partitions import wire
from partitions.client_connection import Connection
from partitions.errors import ErrorCode

T = TypeVar("T")
TOPIC, BROKER, GROUP = 2, 4, 32
DESCRIBE_VERSION = 4
ALTER_VERSION = 1
OPERATIONS = {"set": 0, "unset": 1, "append": 2, "subtract": 3}
"""IncrementalAlterConfigs' numbers of operations."""
_TIMED_OUT = (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_CONTROLLER)

SOURCES = {1: "topic", 2: "broker", 3: "cluster", 4: "file", 5: "default", 8: "group"}
"""Sources of values (DescribeConfigs' config_source)."""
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


class Owner(NamedTuple):
    """The owner of settings: a topic, a group, a broker, or all brokers (an empty name)."""

    kind: int
    name: str

    def __str__(self) -> str:
        if self.kind == TOPIC:
            return f"topic {self.name}"
        if self.kind == GROUP:
            return f"group {self.name}"
        return f"broker {self.name}" if self.name else "the cluster"


ALL_BROKERS = Owner(BROKER, "")


class Change(NamedTuple):
    """One setting to change; `operation` is one of OPERATIONS."""

    operation: str
    name: str
    value: str | None = None


def plain_value(kind: int, name: str, text: str) -> str:
    """A setting's value without units, as brokers take it. They also judge names and ranges."""
    from metadata.settings import table
    from metadata.settings.errors import InvalidConfig

    look_up = {TOPIC: table.topic_definition, GROUP: table.group_definition}
    try:
        definition = look_up.get(kind, table.broker_definition)(name)
    except InvalidConfig:
        return text
    try:
        return definition.plain(text, name)
    except InvalidConfig as error:
        raise CommandFailed(error.message) from error


def describe(owner: Owner, target: Target) -> list[dict[str, Any]]:
    """Every setting of `owner` with value, source, type, documentation and synonyms."""
    m = wire.messages(wire.ApiKey.DESCRIBE_CONFIGS)
    resource = m.DescribeConfigsResource(
        resource_type=owner.kind, resource_name=owner.name, configuration_keys=None
    )
    question = m.DescribeConfigsRequest(
        resources=[resource], include_synonyms=True, include_documentation=True
    )
    # Only the broker itself knows the settings of its file.
    places = (
        [_broker(owner.name, target)] if owner.kind == BROKER and owner.name else target.bootstrap
    )
    body = _call(places, target, wire.ApiKey.DESCRIBE_CONFIGS, DESCRIBE_VERSION, question)
    (result,) = body.results
    _check(result, f"describing {owner}", target)
    return sorted((_row(entry) for entry in result.configs), key=lambda row: str(row["name"]))


def given(connection: Connection, owners: Sequence[Owner]) -> dict[Owner, list[dict[str, Any]]]:
    """Settings that are not defaults, of several owners at once: rows of name, value and source.

    Raises Unavailable when the broker returns an error. Secret values are None.
    """
    m = wire.messages(wire.ApiKey.DESCRIBE_CONFIGS)
    resources = [
        m.DescribeConfigsResource(
            resource_type=owner.kind, resource_name=owner.name, configuration_keys=None
        )
        for owner in owners
    ]
    question = m.DescribeConfigsRequest(resources=resources, include_synonyms=False)
    body = connection.call(wire.ApiKey.DESCRIBE_CONFIGS, DESCRIBE_VERSION, question)
    found = {}
    for result in body.results:
        owner = Owner(result.resource_type, result.resource_name)
        # The topic may have been deleted in the meantime.
        gone = owner.kind == TOPIC and result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if result.error_code and not gone:
            text = result.error_message or f"the settings of {owner} cannot be described"
            raise refused(result.error_code, text)
        rows = [_row(entry) for entry in result.configs]
        kept = ("name", "value", "source")
        found[owner] = [
            {key: row[key] for key in kept} for row in rows if row["source"] != "default"
        ]
    return found


def alter(
    owner: Owner, changes: Sequence[Change], target: Target, *, validate_only: bool = False
) -> None:
    """Change settings, all or none; CommandFailed has the refused one and the reason."""
    m = wire.messages(wire.ApiKey.INCREMENTAL_ALTER_CONFIGS)
    configs = [
        m.AlterableConfig(name=c.name, config_operation=OPERATIONS[c.operation], value=c.value)
        for c in changes
    ]
    resource = m.AlterConfigsResource(
        resource_type=owner.kind, resource_name=owner.name, configs=configs
    )
    question = m.IncrementalAlterConfigsRequest(resources=[resource], validate_only=validate_only)
    key = wire.ApiKey.INCREMENTAL_ALTER_CONFIGS
    body = _call(target.bootstrap, target, key, ALTER_VERSION, question)
    (result,) = body.responses
    if result.error_code == ErrorCode.INVALID_REQUEST and owner.kind == BROKER and owner.name:
        _broker(owner.name, target)  # a clear error for an unknown id
    _check(result, f"changing {owner}", target)


def _row(entry: Any) -> dict[str, Any]:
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


def registered(target: Target) -> dict[int, Address]:
    """The address of every broker of the cluster, running or not."""
    try:
        return _ask(target.bootstrap, target, brokers)
    except Unavailable as error:
        raise CommandFailed(f"asking for the brokers: {error}") from error


def no_broker(broker: int, there: Iterable[int]) -> CommandFailed:
    """The error for an unknown broker id."""
    ids = ", ".join(map(str, sorted(there)))
    return CommandFailed(f"there is no broker {broker}; the brokers of this cluster are {ids}")


def _broker(name: str, target: Target) -> Address:
    """The address of broker `name`."""
    found = registered(target)
    if int(name) not in found:
        raise no_broker(int(name), found)
    return found[int(name)]


def _call(
    places: Sequence[Address], target: Target, key: wire.ApiKey, version: int, question: Any
) -> Any:
    changes = key is wire.ApiKey.INCREMENTAL_ALTER_CONFIGS
    return _ask(places, target, lambda c: c.call(key, version, question), changes=changes)


def _ask(
    places: Sequence[Address],
    target: Target,
    work: Callable[[Connection], T],
    *,
    changes: bool = False,
) -> T:
    """The result of `work` on the first address that can be connected to, or CommandFailed."""
    reasons = []
    for address in places:
        # Once connected, the broker has the whole time limit to answer.
        share_s = target.timeout_s / len(places)
        limit_s = target.timeout_s if accepts(address, share_s) else share_s
        with waiting(f"waiting for a response from {address}"):
            found = attempt(address, limit_s, work)
        if not isinstance(found, NoAnswer):
            return found
        reasons.append(f"{address} ({found.reason})")
        if found.connected:
            raise _broken(address, found, changes=changes)
    raise CommandFailed(
        f"cannot reach {', '.join(reasons)}; is the cluster running, and is --bootstrap right?",
        ExitCode.UNREACHABLE,
    )


def _broken(address: Address, silence: NoAnswer, *, changes: bool) -> CommandFailed:
    """The error for a broker that accepted the connection: another one would answer the same."""
    if silence.reason.startswith("no response"):
        why = (
            "the change may still be applied. It needs a majority of the voters: see `quorate "
            "cluster status`"
            if changes
            else f"one {WHY_SILENT}"
        )
        return CommandFailed(
            f"connected, but {address} gives {silence.reason}; {why}", ExitCode.TIMED_OUT
        )
    return CommandFailed(f"{address}: {silence.reason}; is it a broker of this release?")


def _check(result: Any, doing: str, target: Target) -> None:
    if result.error_code == 0:
        return
    name = code_name(result.error_code)
    exit_code = ExitCode.TIMED_OUT if result.error_code in _TIMED_OUT else ExitCode.FAILED
    raise CommandFailed(
        f"{doing}: {result.error_message or name} [{name}] ({target.servers})", exit_code
    )
