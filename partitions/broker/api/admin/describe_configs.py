"""Handles DescribeConfigs (32), which returns the settings in force with their sources, and the
levels of loggers.

A duplicated resource is refused, and so are resources beyond `ENTRIES_MAX` settings. Otherwise a
request of a megabyte could cause a response of gigabytes.

Only the broker itself knows its settings and loggers, so clients send such a request to that
broker. Any broker describes the defaults of all brokers (the resource without a name). Client
metrics have no settings yet.
"""

from collections.abc import Callable, Iterable, Mapping

from metadata.cluster.decisions.topics import name_fault
from metadata.cluster.live_settings import ALL_BROKERS
from metadata.cluster.settings import ConfigEntry, ConfigSource, ConfigType, cluster_entries
from metadata.cluster.settings.definition import Scope
from partitions.broker.api.admin.list_config_resources import ResourceKind
from partitions.broker.api.admin.loggers import check_this_broker, logger_entries
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.security import CLUSTER, Operation, Resource, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_configs as schema

ENTRIES_MAX = 50_000
"""One DescribeConfigs response lists at most this many settings.

A topic's setting that has its default value counts only as a quarter, because topics share one
object for it in memory. That allows about 4,000 topics, which briefly take 30 MB.
"""


def handle(
    services: AdminServices, context: RequestContext, request: schema.DescribeConfigsRequest
) -> Answer[schema.DescribeConfigsResponse]:
    """Describe the requested settings of each resource. As in Kafka, an empty list of names means
    all, and unknown names are left out."""
    results = []
    seen: set[tuple[int, str]] = set()
    shown = _Shown(request.include_synonyms, request.include_documentation)
    remaining = 4 * ENTRIES_MAX
    for resource in request.resources:
        result = _result(resource, ErrorCode.NONE, None)
        results.append(result)
        try:
            _once(seen, resource)
            entries = _wanted(_entries(services, context, resource), resource.configuration_keys)
            cost = sum([1 if entry in shown else 4 for entry in entries])
            if cost > remaining:
                text = f"more than {ENTRIES_MAX} settings in all: request fewer resources at once"
                raise KafkaError(ErrorCode.INVALID_REQUEST, text)
            remaining -= cost
            result.configs = [shown[entry] for entry in entries]
        except KafkaError as error:
            result.error_code = error.code.value
            result.error_message = error.message
    return schema.DescribeConfigsResponse(results=results)


class _Shown(dict[ConfigEntry, schema.DescribeConfigsResourceResult]):
    """Each setting's result, built at its first lookup and shared among topics to save memory."""

    def __init__(self, synonyms: bool, documentation: bool) -> None:
        super().__init__()
        self._synonyms = synonyms
        self._documentation = documentation

    def __missing__(self, entry: ConfigEntry) -> schema.DescribeConfigsResourceResult:
        secret = entry.definition.type is ConfigType.PASSWORD
        shows_default = entry.definition.scope is not Scope.TOPIC
        self[entry] = made = schema.DescribeConfigsResourceResult(
            name=entry.name,
            value=None if secret else entry.text,
            read_only=entry.read_only,
            config_source=int(entry.source),
            is_sensitive=secret,
            config_type=int(entry.definition.type),
            documentation=entry.definition.documentation if self._documentation else None,
            synonyms=[
                schema.DescribeConfigsSynonym(
                    name=s.name, value=None if secret else s.text, source=int(s.source)
                )
                for s in (entry.synonyms if self._synonyms else ())
                if s.source is not ConfigSource.DEFAULT or (shows_default and s.text is not None)
            ],
        )
        return made


def _once(seen: set[tuple[int, str]], resource: schema.DescribeConfigsResource) -> None:
    asked = (resource.resource_type, resource.resource_name)
    if asked in seen:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the resource is duplicated")
    seen.add(asked)


def _wanted(entries: Mapping[str, ConfigEntry], names: Iterable[str] | None) -> list[ConfigEntry]:
    """Return the settings in `entries` that have one of the given `names`, or all of them if no
    names are given."""
    wanted = set(names or ())
    return [entry for name, entry in entries.items() if not wanted or name in wanted]


def _entries(
    services: AdminServices, context: RequestContext, resource: schema.DescribeConfigsResource
) -> Mapping[str, ConfigEntry]:
    kind, name = resource.resource_type, resource.resource_name
    _allow(services, context, kind, name)
    if kind == ResourceKind.TOPIC:
        if fault := name_fault(name):
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"the name of a topic {fault}")
        if services.image().topic(name) is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic {name}")
        return services.configs.of_topic(name)
    if kind == ResourceKind.BROKER and not name:
        return cluster_entries(services.image().config(ALL_BROKERS))
    if not name:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "resource_name is empty")
    if kind == ResourceKind.CLIENT_METRICS:
        return {}  # as Kafka describes a missing subscription
    if kind == ResourceKind.GROUP:
        return services.configs.of_group(name)
    check_this_broker(services, name)
    if kind == ResourceKind.BROKER:
        return services.configs.of_broker()
    return logger_entries(services.configs.loggers)


def _allow(services: AdminServices, context: RequestContext, kind: int, name: str) -> None:
    if kind not in _OWNERS:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"resource_type {kind} is unknown")
    services.access.require(context, Operation.DESCRIBE_CONFIGS, _OWNERS[kind](name))


_OWNERS: Mapping[int, Callable[[str], Resource]] = {
    ResourceKind.TOPIC: topic_resource,
    ResourceKind.BROKER: lambda _: CLUSTER,
    ResourceKind.BROKER_LOGGER: lambda _: CLUSTER,
    ResourceKind.CLIENT_METRICS: lambda _: CLUSTER,
    ResourceKind.GROUP: group_resource,
}
"""For each kind of configuration resource, the resource whose ACLs protect it."""


def _result(
    resource: schema.DescribeConfigsResource, code: ErrorCode, message: str | None
) -> schema.DescribeConfigsResult:
    return schema.DescribeConfigsResult(
        error_code=code.value,
        error_message=message,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
        configs=[],
    )


def refuse(
    context: RequestContext, request: schema.DescribeConfigsRequest, error: KafkaError
) -> schema.DescribeConfigsResponse:
    """Build a response in which every requested resource has this error."""
    return schema.DescribeConfigsResponse(
        results=[_result(r, error.code, error.message) for r in request.resources]
    )
