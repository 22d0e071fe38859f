"""Reads and changes client quotas, and parses and formats their limits, such as `10MB/s`.

The client is imported late, because the command's help needs only the quotas' names.
"""

from collections.abc import Mapping
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple, TypedDict

from metadata.input.units import bytes_per_second, is_bare
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from partitions.clients.kafka import Client, Destination

UNITS: Final[Mapping[str, str]] = {
    "producer_byte_rate": "B/s",
    "consumer_byte_rate": "B/s",
    "request_percentage": "%",
    "controller_mutation_rate": "/s",
    "connection_creation_rate": "/s",
}
"""By name of the quota."""
FACTORS: Final[Mapping[str, int]] = {
    "": 1,
    "k": 10**3,
    "M": 10**6,
    "G": 10**9,
    "Ki": 2**10,
    "Mi": 2**20,
    "Gi": 2**30,
}
KINDS: Final = {"user": "user", "client_id": "client-id", "ip": "ip"}
"""Kafka's quota entity type for each option of `quorate quota` that selects clients."""


class QuotaOwner(NamedTuple):
    """The entity that a quota applies to. A field is None if it is not part of the entity, and ""
    for the default entity."""

    user: str | None
    client_id: str | None
    ip: str | None


class QuotaRow(TypedDict):
    """One client quota, as `quorate quota` prints it. `user`, `client_id` and `ip` identify the
    entity that it applies to."""

    user: str | None
    client_id: str | None
    ip: str | None
    quota: str
    value: float
    text: str
    """The limit with its unit, such as `10MB/s`."""


def parse(name: str, text: str) -> float:
    """Parse a limit for the quota `name`: `10MB/s` is 10000000. Raises Invalid."""
    unit = UNITS.get(name)
    if unit is None:
        from metadata.cluster.settings.table import suggestion

        raise Invalid(
            f"there is no quota {name!r}.{suggestion(name, UNITS)} See `quorate quota --help`"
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
    raise Invalid(f"{name} = {text[:80]!r} is not a limit{example}{reason}")


def shown(name: str, value: float) -> str:
    """Format a quota's limit with its unit, using the largest prefix that loses no precision."""
    unit, prefix = UNITS.get(name, ""), ""
    if unit == "B/s":
        exact = [each for each, factor in FACTORS.items() if value % factor == 0]
        prefix = max(exact, key=FACTORS.__getitem__, default="")
        value /= FACTORS[prefix] if prefix else 1
    return f"{value:.15g}{prefix}{unit}"


def typed_owner(typed: QuotaOwner, default: str) -> QuotaOwner:
    """Return the owner whom a person means, or raise Invalid if a quota for it would limit nobody.
    `default` says how to ask for a default quota, with `{}` for the entity type."""
    from partitions.clients.tools.security.typed_acls import (
        EVERYBODY,
        require_one_name,
        typed_user,
        user_principal,
    )

    for kind, name in zip(KINDS.values(), typed, strict=True):
        if not name:
            continue
        if name != name.strip() or not name.isprintable():
            raise Invalid(f"{name[:80]!r} has a space around it or an invisible character")
        if name == "*" or (kind == "user" and user_principal(name) == EVERYBODY):
            raise Invalid(
                f"quotas have no wildcard: {default.format(kind)} limits all that have no quota of "
                "their own"
            )
    require_one_name(typed.user or "", "a quota")
    return typed._replace(user=typed.user and typed_user(typed.user))


async def describe(
    client: Client, entity: QuotaOwner, to: Destination | None = None
) -> list[QuotaRow]:
    """Return a row for each quota whose entity matches the fields of `entity` that are not None.

    The request goes `to` that broker, by default to any.
    """
    from partitions.clients.kafka import ANY
    from partitions.protocol import wire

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
    rows: list[QuotaRow] = []
    for entry in (await client.request(to or ANY, request)).entries or ():
        names = {part.entity_type: part.entity_name or "" for part in entry.entity}
        owner = QuotaOwner(*map(names.get, KINDS.values()))
        for value in entry.values:
            text = shown(value.key, value.value)
            rows.append(
                {
                    "user": owner.user,
                    "client_id": owner.client_id,
                    "ip": owner.ip,
                    "quota": value.key,
                    "value": value.value,
                    "text": text,
                }
            )
    return rows


async def alter(
    client: Client,
    entity: QuotaOwner,
    changes: Mapping[str, float | None],
    validate_only: bool,
) -> None:
    """Change an entity's quotas atomically. A value of None removes that quota."""
    from partitions.clients.kafka import CONTROLLER
    from partitions.protocol import wire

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
