"""`quorate quota`: how much clients may send, receive and ask for."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from cli.exits import CommandFailed, ExitCode
from cli.shared_options import Command, Setting, Target, output_option, passed_as, target_options
from cli.terminal.output import emit_rows
from metadata.input.units import bytes_per_second, is_bare

if TYPE_CHECKING:
    from partitions.client import Client

DEFAULT: Final = "(default)"
UNITS: Final[Mapping[str, str]] = {
    "producer_byte_rate": "B/s",
    "consumer_byte_rate": "B/s",
    "request_percentage": "%",
    "controller_mutation_rate": "/s",
    "connection_creation_rate": "/s",
}
"""The quotas, and the unit of each."""
FACTORS: Final[Mapping[str, int]] = {
    "": 1,
    "k": 10**3,
    "M": 10**6,
    "G": 10**9,
    "Ki": 2**10,
    "Mi": 2**20,
    "Gi": 2**30,
}
COLUMNS: Final = {"user": "USER", "client_id": "CLIENT ID", "ip": "ADDRESS", "quota": "QUOTA"}
KINDS: Final = {"user": "user", "client_id": "client-id", "ip": "ip"}
"""Kafka's names of entities, by the names of the options."""


class Entity(NamedTuple):
    """Whose quota it is. None: not restricted to one; "": the default."""

    user: str | None
    client_id: str | None
    ip: str | None


@click.group()
def quota() -> None:
    """Limit how much clients may send, receive and ask for.

    A quota belongs to a user, a client id, both together, or an address, or it is the default for
    all that have none of their own. The most specific one applies, for each broker. Clients above
    it are not refused: the broker makes them wait.

    \b
    producer_byte_rate         bytes of requests to produce: 10MB/s, 512KiB/s
    consumer_byte_rate         bytes of records fetched
    request_percentage         the broker's time: 100% is its whole event loop
    controller_mutation_rate   partitions created and deleted: 5/s
    connection_creation_rate   connections from an address: 10/s
    """


def entity_options(command: Command) -> Command:
    """Add the options that name an entity, passed on as `entity`."""

    def entity(given: dict[str, Any]) -> Entity:
        return Entity(
            *[_name(kind, given.pop(kind), given.pop(f"{kind}_default")) for kind in KINDS]
        )

    options = []
    for kind, option in KINDS.items():
        name, whose = f"--{option}", {"ip": "addresses"}.get(kind, f"{option.replace('-', ' ')}s")
        text = f"The default of all {whose} without their own."
        options += [
            click.option(name, kind, metavar="NAME", help=f"One of the {whose}."),
            click.option(f"{name}-default", f"{kind}_default", is_flag=True, help=text),
        ]
    return passed_as("entity", entity, options, command)


def _name(kind: str, name: str | None, default: bool) -> str | None:
    option = f"--{KINDS[kind]}"
    if name is not None and default:
        raise CommandFailed(f"give {option} or {option}-default, not both", ExitCode.USAGE)
    if name == "":
        raise CommandFailed(f"{option} is empty: is a variable not set?", ExitCode.USAGE)
    return "" if default else name


@quota.command("list", epilog="Example: quorate quota list --user alice")
@entity_options
@output_option
@target_options
def list_quotas(entity: Entity, output: str, target: Target) -> None:
    """Show quotas. Without options: all of them."""
    from cli.kafka.connecting import run

    rows = run(target, _describe, entity)
    if output == "table":
        rows = [{**row, **{kind: _shown(row[kind]) for kind in KINDS}} for row in rows]
    emit_rows(output, rows, {**COLUMNS, "text": "LIMIT"})


@quota.command(
    "set",
    epilog="Example: quorate quota set --user alice producer_byte_rate=10MB/s "
    "consumer_byte_rate=20MB/s",
)
@entity_options
@click.argument("quotas", nargs=-1, required=True, type=Setting(), metavar="QUOTA=LIMIT...")
@click.option("--validate-only", is_flag=True, help="Only check the change, without applying it.")
@output_option
@target_options
def set_quotas(
    entity: Entity,
    quotas: tuple[tuple[str, str], ...],
    validate_only: bool,
    output: str,
    target: Target,
) -> None:
    """Set quotas, all or none. They apply within moments, also to open connections.

    `quorate quota --help` explains each of them.
    """
    changes = {name: parse(name, text) for name, text in quotas}
    _alter(entity, changes, output, target, validate_only)


@quota.command(epilog="Example: quorate quota remove --client-id-default producer_byte_rate")
@entity_options
@click.argument("names", nargs=-1, required=True, metavar="QUOTA...")
@click.option("--validate-only", is_flag=True, help="Only check the change, without applying it.")
@output_option
@target_options
def remove(
    entity: Entity, names: tuple[str, ...], validate_only: bool, output: str, target: Target
) -> None:
    """Remove quotas. The next most specific one applies then, or none."""
    _alter(entity, dict.fromkeys(names), output, target, validate_only)


def parse(name: str, text: str) -> float:
    """The number that `text` means: `10MB/s` is 10000000."""
    unit = UNITS.get(name)
    if unit is None:
        from metadata.settings.table import suggestion

        raise CommandFailed(
            f"there is no quota {name!r}.{suggestion(name, UNITS)} See `quorate quota --help`",
            ExitCode.USAGE,
        )
    reason = ""
    try:
        number = text if unit == "B/s" else text.removesuffix(unit)
        if is_bare(number) and 0 <= float(number) < inf:
            return float(number)
        if unit == "B/s":
            return float(bytes_per_second(text))
    except ValueError as error:
        reason = f": {error}"
    example = {"B/s": "", "%": " such as 50%", "/s": " such as 5/s"}[unit]
    raise CommandFailed(f"{name} = {text[:80]!r} is not a limit{example}{reason}", ExitCode.USAGE)


def shown(name: str, value: float) -> str:
    """The value as people write it, without loss."""
    unit, prefix = UNITS.get(name, ""), ""
    if unit == "B/s":
        exact = [each for each, factor in FACTORS.items() if value % factor == 0]
        prefix = max(exact, key=FACTORS.__getitem__, default="")
        value /= FACTORS[prefix] if prefix else 1
    return f"{value:.15g}{prefix}{unit}"


def _shown(name: str | None) -> str | None:
    return DEFAULT if name == "" else name


async def _describe(client: Client, entity: Entity) -> list[dict[str, Any]]:
    from partitions import wire
    from partitions.client import ANY

    components = [
        wire.describe_client_quotas.ComponentData(
            entity_type=kind, match_type=0 if name else 1, match=name or None
        )
        for kind, name in zip(KINDS.values(), entity, strict=True)
        if name is not None
    ]
    request = wire.describe_client_quotas.DescribeClientQuotasRequest(
        components=components, strict=False
    )
    rows = []
    for entry in (await client.request(ANY, request)).entries or ():
        names = {part.entity_type: part.entity_name or "" for part in entry.entity}
        owner = {option: names.get(kind) for option, kind in KINDS.items()}
        for value in entry.values:
            text = shown(value.key, value.value)
            rows.append({**owner, "quota": value.key, "value": value.value, "text": text})
    return rows


def _alter(
    entity: Entity,
    changes: Mapping[str, float | None],
    output: str,
    target: Target,
    validate_only: bool,
) -> None:
    from cli.kafka.connecting import run

    if entity == (None, None, None):
        raise CommandFailed(
            "whose quota? Give --user, --client-id, --ip, or one of the defaults: see --help",
            ExitCode.USAGE,
        )
    run(target, _ask, entity, changes, validate_only)
    rows = [
        {
            **{kind: _shown(name) if output == "table" else name for kind, name in owner.items()},
            "quota": name,
            "value": value,
            "text": None if value is None else shown(name, value),
            "outcome": "would be done" if validate_only else "done",
        }
        for owner in [entity._asdict()]
        for name, value in changes.items()
    ]
    emit_rows(output, rows, {**COLUMNS, "text": "LIMIT", "outcome": "OUTCOME"})


async def _ask(
    client: Client,
    entity: Entity,
    changes: Mapping[str, float | None],
    validate_only: bool,
) -> None:
    from partitions import wire
    from partitions.client import CONTROLLER

    entry = wire.alter_client_quotas.RequestEntryData(
        entity=[
            wire.alter_client_quotas.EntityData(entity_type=kind, entity_name=name or None)
            for kind, name in zip(KINDS.values(), entity, strict=True)
            if name is not None
        ],
        ops=[
            wire.alter_client_quotas.OpData(key=name, value=value or 0.0, remove=value is None)
            for name, value in changes.items()
        ],
    )
    request = wire.alter_client_quotas.AlterClientQuotasRequest(
        entries=[entry], validate_only=validate_only
    )
    await client.request(CONTROLLER, request, idempotent=True)
