"""`python -m docs.generators.apis` prints docs/reference/apis.md, from the registry.

The fields of our own requests are only on the site of `make docs`.
"""

import sys
from collections.abc import Iterable
from typing import Any

from partitions.broker.api.registry import APIS, ServedApi
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.apikeys import OWN_SOFTWARE
from partitions.protocol.wire.permissions import DELEGATION_TOKENS, PERMISSIONS, SHARE_GROUP_STATES
from partitions.protocol.wire.schema import ApiRange, WireSchema, load_index, load_schema

from .error_meanings import MEANINGS
from .wire_schemas import OLDER

_INTRODUCTION = """\
# APIs and error codes

The Kafka APIs that a broker serves, generated from `partitions/broker/api/registry.py`,
`partitions/protocol/wire/schemas` and `docs/generators/error_meanings.py` by
`make generate`.

A client learns the versions from ApiVersions and uses the highest one that both sides support.
A request with an unsupported API or version closes the connection with a line in the broker's
log; only ApiVersions is then answered in version 0 (KIP-511).

The column *Kafka 4.4* has the versions in Kafka's schemas; lower ones are retired (KIP-896). The
feature `metadata.version` in ApiVersions is at Kafka 4.4's level, for tools that derive the
supported APIs from it; it cannot be changed, and nothing else depends on it.

The advertised APIs and versions are those of a broker of Kafka 4.4, so tools that guess the release
from them say so. APIs of missing features are answered as by a Kafka on which these are off.

The column *required permission* lists what an API may check; a request needs only those that apply
to it. For example, CreateTopics needs CREATE on either the cluster or the topic, and ALTER on the
cluster only for a restore.
"""

_OWN = f"""\
What Kafka has no API for is a request of our own, on the same port, with the same authentication,
ACLs and audit log. They are encoded like Kafka's flexible versions, and their schemas are in
`partitions/protocol/wire/schemas/quorate`. The site that `make docs` builds explains each request
and its fields. Times are milliseconds since 1970.

ApiVersions lists them only to a client whose `client_software_name` is `{OWN_SOFTWARE}`, so other
clients see exactly Kafka's list. Apache Kafka lists none: do not send them one.
"""

BEYOND: dict[ApiKey, dict[int, str]] = {
    ApiKey.INIT_PRODUCER_ID: {6: "two-phase commit, which Kafka itself does not advertise yet"},
}
"""Features of Kafka 4.4's versions above ours."""

WITHIN: dict[ApiKey, str] = {
    ApiKey.PRODUCE: "0 to 2 are advertised for clients that check for them, but not served",
    ApiKey.OFFSET_COMMIT: "1 is served for Sarama 1.38, but not advertised; the broker's clock "
    "replaces its commit timestamp",
    ApiKey.SHARE_FETCH: "answered as soon as there are records: `min_bytes` has no effect",
    ApiKey.ELECT_LEADERS: "unclean elections are refused",
    ApiKey.ALTER_CONFIGS: "of topics, brokers and groups",
    ApiKey.INCREMENTAL_ALTER_CONFIGS: "of topics, brokers, brokers' loggers and groups",
    ApiKey.ADD_RAFT_VOTER: "the response always waits until the broker is a voter",
    ApiKey.UPDATE_FEATURES: "of `quorate.version` only; levels never fall",
    ApiKey.DESCRIBE_QUORUM: "of `__cluster_metadata` and `__store`, in [our terms](differences.md)",
    ApiKey.ADD_PARTITIONS_TO_TXN: "4 and 5, which are meant for Kafka's brokers, refuse internal "
    "topics",
    ApiKey.LIST_TRANSACTIONS: "a pattern is refused if the ids together have more than two "
    "million characters, or more than 256 different characters",
    ApiKey.ALTER_REPLICA_LOG_DIRS: "there is one directory, so nothing moves",
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: "refused, as by a Kafka without a plug-in",
    ApiKey.UNREGISTER_CONTROLLER: "no controller is registered: voters are brokers",
    **dict.fromkeys(DELEGATION_TOKENS, "refused, as by a Kafka without a key for tokens"),
    **dict.fromkeys(SHARE_GROUP_STATES, "refused: only Kafka's brokers send it"),
}
"""Differences from Kafka within the served versions."""

_KAFKA_S_BROKERS = "between Kafka's brokers and controllers; quorate has its own protocol for them"

ABSENT: dict[str, tuple[ApiKey, ...]] = {
    "metrics that clients send (KIP-714)": (
        ApiKey.GET_TELEMETRY_SUBSCRIPTIONS,
        ApiKey.PUSH_TELEMETRY,
    ),
    _KAFKA_S_BROKERS: (
        ApiKey.VOTE,
        ApiKey.BEGIN_QUORUM_EPOCH,
        ApiKey.END_QUORUM_EPOCH,
        ApiKey.ALTER_PARTITION,
        ApiKey.ENVELOPE,
        ApiKey.FETCH_SNAPSHOT,
        ApiKey.BROKER_REGISTRATION,
        ApiKey.BROKER_HEARTBEAT,
        ApiKey.ALLOCATE_PRODUCER_IDS,
        ApiKey.CONTROLLER_REGISTRATION,
        ApiKey.ASSIGN_REPLICAS_TO_DIRS,
        ApiKey.UPDATE_RAFT_VOTER,
    ),
}
"""APIs that are not served, by purpose."""


def document(*, full: bool = False) -> str:
    """The page. If it is `full`, each request of our own has a section with its fields."""
    parts = [_INTRODUCTION, "## Served\n", *_served(), ""]
    parts += ["## Not served\n", *_absent(), ""]
    parts += ["## Our own requests\n", _OWN, *(_own_sections() if full else _own_table())]
    parts += ["## Error codes\n", *_errors(), ""]
    return "\n".join(parts)


def _served() -> Iterable[str]:
    index = load_index()
    yield "| API | key | served | Kafka 4.4 | required permission | differences |"
    yield "|---|---|---|---|---|---|"
    for api in _apis(own=False):
        kafka = index[int(api.key)]
        yield _row(
            _name(kafka.name),
            str(int(api.key)),
            _range(api.first, api.last),
            _range(kafka.first + (kafka.name in OLDER), kafka.last),
            _permissions(api),
            _notes(api),
        )


def _apis(*, own: bool) -> list[ServedApi[Any]]:
    return sorted([api for api in APIS if api.key.is_own == own], key=lambda api: api.key)


def _permissions(api: ServedApi[Any]) -> str:
    return ", ".join(f"{operation.name} on {kind.name}" for operation, kind in PERMISSIONS[api.key])


def _own_table() -> Iterable[str]:
    yield "| request | key | served | required permission |"
    yield "|---|---|---|---|"
    for api in _apis(own=True):
        versions = _range(api.first, api.last)
        yield _row(_name(api.key.name), str(int(api.key)), versions, _permissions(api))
    yield ""


def _own_sections() -> Iterable[str]:
    for api in _apis(own=True):
        schema = load_schema(api.key.name.lower())
        yield f"### {_name(schema.name)}\n"
        yield f"{schema.about}\n"
        yield (
            f"Key {schema.key}, version {_range(api.first, api.last)}. It needs "
            f"{_permissions(api)}.\n"
        )
        yield "| field | type | meaning |"
        yield "|---|---|---|"
        yield from _fields(schema, schema.request, "request")
        yield from _fields(schema, schema.response, "response")
        yield ""


def _fields(schema: WireSchema, struct: str, path: str) -> Iterable[str]:
    for field in schema.structs[struct]:
        is_nested = field.element in schema.structs
        kind = field.type.replace(field.element, "struct") if is_nested else field.type
        yield _row(f"`{path}.{field.name}`", kind + " or null" * bool(field.nullable), field.about)
        if is_nested:
            yield from _fields(schema, field.element, f"{path}.{field.name}")


def _notes(api: ServedApi[Any]) -> str:
    notes = [f"{version}: {text}" for version, text in BEYOND.get(api.key, {}).items()]
    notes += [WITHIN[api.key]] if api.key in WITHIN else []
    return "; ".join(notes)


def _absent() -> Iterable[str]:
    index = load_index()
    yield "| for | APIs |"
    yield "|---|---|"
    for purpose, keys in ABSENT.items():
        yield _row(purpose, ", ".join(_key_and_name(index[int(key)], key) for key in keys))


def _errors() -> Iterable[str]:
    yield "*Retriable*: the same request may succeed later, and clients retry it by themselves."
    yield "`quorate_request_errors_total` counts the errors of responses: [metrics.md](metrics.md)."
    yield ""
    yield "| code | name | retriable | when | what to do |"
    yield "|---|---|---|---|---|"
    for code in ErrorCode:
        if code in MEANINGS:
            when, do = MEANINGS[code]
            yield _row(str(code.value), code.name, "yes" if code.retriable else "no", when, do)


def _key_and_name(api: ApiRange, key: ApiKey) -> str:
    return f"{_name(api.name)} ({int(key)})"


def _name(schema: str) -> str:
    """Kafka's spelling of a schema's name."""
    return schema.title().replace("_", "")


def _range(first: int, last: int) -> str:
    return str(first) if first == last else f"{first} to {last}"


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


if __name__ == "__main__":
    sys.stdout.write(document())
