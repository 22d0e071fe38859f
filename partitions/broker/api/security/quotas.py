"""Handles DescribeClientQuotas (48) and AlterClientQuotas (49). Changes are forwarded to the
controller."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from metadata.cluster.quorum.controller_operations import ALTER_QUOTAS
from metadata.cluster.records import QuotaEntity
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_client_quotas as altering
from partitions.protocol.wire import describe_client_quotas as describing

ENTITY_TYPES: Final[Mapping[str, int]] = {"user": 0, "client-id": 1, "ip": 2}
"""The index in `QuotaEntity` of each of Kafka's entity types."""
EXACT, DEFAULT, ANY = 0, 1, 2
"""The values of a filter's `match_type`. ANY also matches the default entity."""


def alter(
    services: SecurityServices, context: RequestContext, request: altering.AlterClientQuotasRequest
) -> Answer[altering.AlterClientQuotasResponse]:
    """Change the quotas of each entity, completely or not at all."""
    services.access.require(context, Operation.ALTER_CONFIGS, CLUSTER)
    times = Counter(map(_listed, request.entries))
    items = RequestItems[altering.ResponseEntryData]()
    for entry in request.entries:
        answer = altering.ResponseEntryData(error_code=0, error_message=None, entity=entry.entity)
        try:
            if times[_listed(entry)] > 1:
                raise _invalid(f"entries: an entity is listed {times[_listed(entry)]} times")
            changes = {op.key: None if op.remove else repr(op.value) for op in entry.ops}
            if len(changes) < len(entry.ops):
                raise _invalid("ops: a quota is listed twice")
            entity = _entity(entry.entity)
            item = {"entity": list(entity), "changes": list(map(list, changes.items()))}
            items.ask(
                answer, item, f"quota:{_shown(entity)} {' '.join(op.key for op in entry.ops)}"
            )
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = altering.AlterClientQuotasResponse(entries=items.answers)
    extra = {"validate_only": request.validate_only}
    return services.calls.forward(context, ALTER_QUOTAS, extra, items, body, TIMEOUT_MS_MAX)


def _listed(entry: altering.RequestEntryData) -> frozenset[tuple[str, str | None]]:
    return frozenset((part.entity_type, part.entity_name) for part in entry.entity)


def _shown(entity: QuotaEntity) -> str:
    """Format a quota's entity for the audit log, such as `user=alice,client-id=<default>`."""
    parts = zip(ENTITY_TYPES, entity, strict=True)
    return ",".join([f"{kind}={name or '<default>'}" for kind, name in parts if name is not None])


def _entity(components: Iterable[altering.EntityData]) -> QuotaEntity:
    """Convert the components (user, client id, IP address) of an entity in an AlterClientQuotas
    request to a `QuotaEntity`. A null name means Kafka's default entity, and becomes an empty
    string."""
    names: list[str | None] = [None] * len(ENTITY_TYPES)
    for component in components:
        at = _position(component.entity_type)
        if names[at] is not None:
            raise _invalid(f"entity: {component.entity_type} is listed twice")
        if component.entity_name == "":
            raise _invalid(f"entity: the {component.entity_type} is empty; null is the default")
        names[at] = component.entity_name or ""
    return QuotaEntity(*names)


def _position(entity_type: str, unknown: ErrorCode = ErrorCode.INVALID_REQUEST) -> int:
    at = ENTITY_TYPES.get(entity_type)
    if at is None:
        text = f"entity_type {entity_type[:80]!r} is not one of {', '.join(ENTITY_TYPES)}"
        raise KafkaError(unknown, text)
    return at


def describe(
    services: SecurityServices,
    context: RequestContext,
    request: describing.DescribeClientQuotasRequest,
) -> Answer[describing.DescribeClientQuotasResponse]:
    """List the quotas of all entities that match the request's filter."""
    services.access.require(context, Operation.DESCRIBE_CONFIGS, CLUSTER)
    wanted = _filter(request.components)
    found: dict[QuotaEntity, list[describing.ValueData]] = {}
    for (entity, key), value in sorted(services.image().quotas.items(), key=_order):
        if _matches(entity, wanted, strict=request.strict):
            found.setdefault(entity, []).append(describing.ValueData(key=key, value=float(value)))
    entries = [
        describing.EntryData(entity=_components(entity), values=values)
        for entity, values in found.items()
    ]
    return describing.DescribeClientQuotasResponse(
        error_code=0, error_message=None, entries=entries
    )


def _order(quota: tuple[tuple[QuotaEntity, str], str]) -> tuple[list[tuple[bool, str]], str]:
    (entity, key), _ = quota
    return [(name is not None, name or "") for name in entity], key


def _filter(components: Iterable[describing.ComponentData]) -> dict[int, str | None]:
    """Convert the filter of a DescribeClientQuotas request to a dict. Each key stands for an entity
    type (0 for user, 1 for client id, 2 for IP address). Its value is the name to match: "" for the
    default entity, or None for any name."""
    wanted: dict[int, str | None] = {}
    for component in components:
        at = _position(component.entity_type, ErrorCode.UNSUPPORTED_VERSION)
        if at in wanted:
            raise _invalid(f"components: {component.entity_type} is listed twice")
        kind, match = component.match_type, component.match
        if kind not in (EXACT, DEFAULT, ANY):
            raise _invalid(f"match_type {kind} is not one of exact (0), default (1) and any (2)")
        if (kind == EXACT) != bool(match):
            raise _invalid("match: match_type 0 requires a name, and the other types take none")
        wanted[at] = {EXACT: match, DEFAULT: "", ANY: None}[kind]
    address = ENTITY_TYPES["ip"]
    if address in wanted and len(wanted) > 1:
        raise _invalid("components: an address cannot be combined with a user or a client id")
    return wanted


def _matches(entity: QuotaEntity, wanted: Mapping[int, str | None], *, strict: bool) -> bool:
    """Return whether the entity matches the filter. With `strict`, it must have no components
    beyond those of the filter."""
    for at, name in enumerate(entity):
        if at not in wanted:
            if strict and name is not None:
                return False
        elif name is None or wanted[at] not in (None, name):
            return False
    return True


def _components(entity: QuotaEntity) -> list[describing.EntityData]:
    return [
        describing.EntityData(entity_type=kind, entity_name=entity[at] or None)
        for kind, at in ENTITY_TYPES.items()
        if entity[at] is not None
    ]


def refuse_alter(
    context: RequestContext, request: altering.AlterClientQuotasRequest, error: KafkaError
) -> altering.AlterClientQuotasResponse:
    """Build a response in which every requested entity has this error."""
    return altering.AlterClientQuotasResponse(
        entries=[
            altering.ResponseEntryData(
                error_code=error.code.value, error_message=error.message, entity=entry.entity
            )
            for entry in request.entries
        ]
    )


def refuse_describe(
    context: RequestContext, request: describing.DescribeClientQuotasRequest, error: KafkaError
) -> describing.DescribeClientQuotasResponse:
    """Build a response with this error and a null list of quotas."""
    return describing.DescribeClientQuotasResponse(
        error_code=error.code.value, error_message=error.message, entries=None
    )


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)
