"""Changing quotas of clients (Kafka's AlterClientQuotas)."""

from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import SECURITY, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import QuotaEntity, QuotaSet
from raftlog.addresses import normal_host

QUOTAS_MAX: Final = 10_000
"""A cluster has at most this many quotas, because every broker keeps them in memory."""
NAME_CHARACTERS_MAX: Final = 255

PRODUCER_BYTE_RATE: Final = "producer_byte_rate"
CONSUMER_BYTE_RATE: Final = "consumer_byte_rate"
REQUEST_PERCENTAGE: Final = "request_percentage"
CONTROLLER_MUTATION_RATE: Final = "controller_mutation_rate"
CONNECTION_CREATION_RATE: Final = "connection_creation_rate"

CLIENT_KEYS: Final[Mapping[str, bool]] = {
    PRODUCER_BYTE_RATE: True,
    CONSUMER_BYTE_RATE: True,
    REQUEST_PERCENTAGE: False,
    CONTROLLER_MUTATION_RATE: False,
}
"""The quotas of users and client ids, each with whether it must be a whole number."""
ADDRESS_KEYS: Final[Mapping[str, bool]] = {CONNECTION_CREATION_RATE: True}
"""The quotas of IP addresses, each with whether it must be a whole number."""
VALUE_MIN: Final = 0.001
VALUE_MAX: Final = 2**63
"""Java's largest long, rounded to a float. Operators use it to lift a default quota."""

Change = tuple[str, str | None]
"""A key and its new value, a decimal number; None removes the quota."""


def alter_quotas(
    image: MetadataImage,
    entity: QuotaEntity,
    changes: Sequence[Change],
    *,
    validate_only: bool = False,
) -> Decision[QuotaEntity]:
    """Set or remove quotas of one entity, all of them or none.

    Raises UNSUPPORTED_VERSION, INVALID_REQUEST, or POLICY_VIOLATION if there would be too many.
    """
    require_level(image, SECURITY, "quotas of clients")
    entity = _checked_entity(entity)
    keys = CLIENT_KEYS if entity.ip is None else ADDRESS_KEYS
    wanted: dict[str, str | None] = {}
    for key, value in changes:
        if key in wanted:
            raise _invalid(f"{key} is given twice")
        if key not in keys and value is not None:
            raise _invalid(
                f"{key[:80]!r} is not a quota of {_whose(entity)}: {', '.join(keys)} can be set"
            )
        wanted[key] = None if value is None else _normal(key, value, whole=keys[key])
    changed = {
        key: value for key, value in wanted.items() if image.quotas.get((entity, key)) != value
    }
    added = sum(
        value is not None and (entity, key) not in image.quotas for key, value in changed.items()
    )
    if added and len(image.quotas) + added > QUOTAS_MAX:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"a cluster can have at most {QUOTAS_MAX} quotas: "
            "set defaults instead of many individual ones",
        )
    records = tuple([QuotaSet(entity, key, value) for key, value in sorted(changed.items())])
    return Decision(() if validate_only else records, entity)


def _whose(entity: QuotaEntity) -> str:
    return "users and client ids" if entity.ip is None else "addresses"


def _checked_entity(entity: QuotaEntity) -> QuotaEntity:
    if entity == QuotaEntity():
        raise _invalid("entity: name a user, a client id or an address")
    if entity.ip is not None and (entity.user is not None or entity.client_id is not None):
        raise _invalid("entity: an address cannot be combined with a user or a client id")
    for name in entity:
        if name is not None and len(name) > NAME_CHARACTERS_MAX:
            raise _invalid(
                f"entity: a name is too long: a name has at most {NAME_CHARACTERS_MAX} characters"
            )
    if not entity.ip:
        return entity
    try:
        ip_address(entity.ip)
        return QuotaEntity(ip=normal_host(entity.ip))
    except ValueError:
        raise _invalid(f"entity: {entity.ip[:80]!r} is not an IP address") from None


def _normal(key: str, text: str, *, whole: bool) -> str:
    """Validate a quota's value, and return the normalized text that is stored."""
    try:
        value = float(text)
    except ValueError:
        value = 0.0
    if not VALUE_MIN <= value <= VALUE_MAX:  # false for a NaN
        raise _invalid(f"{key} = {text[:80]} is not a number from {VALUE_MIN} to {VALUE_MAX}")
    if not whole:
        return repr(value)
    if value != int(value):
        raise _invalid(f"{key} = {text[:80]} is not a whole number")
    return str(int(value))


def _invalid(message: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_REQUEST, message)
